//! Compact: removes the history before a revision.

use std::sync::Arc;

use etcd_apply::{CommandResponse, Views};
use etcd_proto::etcdserverpb::{CompactionRequest, CompactionResponse, InternalRaftRequest};
use tokio::sync::oneshot;
use tonic::{Request, Response, Status};

use crate::authorization::authorizer::Authorizer;
use crate::call::caller::Caller;
use crate::call::response_header::ResponseHeaders;
use crate::call::span_attributes;
use crate::proposal::client_writes::ClientWrites;
use crate::proposal::command::EncodedCommand;
use crate::{Error, Limits};

/// Serves Compact.
pub(crate) struct CompactHandler {
    pub(super) views: Views,
    pub(super) limits: Limits,
    pub(super) headers: Arc<ResponseHeaders>,
    pub(super) authorizer: Arc<Authorizer>,
    pub(super) writer: Arc<ClientWrites>,
}

impl CompactHandler {
    pub(crate) async fn compact(
        &self,
        request: Request<CompactionRequest>,
    ) -> Result<Response<CompactionResponse>, Status> {
        let (caller, request) = Caller::split(request);
        let deadline = caller.deadline(&self.limits);
        let CompactionRequest { revision, physical } = request;
        let _step = caller.step("compact", || span_attributes::compact(&request));
        match caller.scope() {
            // The applier checks the keyspace, and only raises its floor.
            Some(_) => drop(self.authorizer.permit_any_user(&caller, deadline).await?),
            None => self.authorizer.permit_admin(&caller, deadline).await?,
        }
        let compaction = Some(CompactionRequest { revision, physical });
        let command = EncodedCommand::of(&InternalRaftRequest { compaction, ..Default::default() });
        let answer =
            self.writer.propose_for(&caller, command, &deadline).await.map(|(answer, _)| answer);
        match answer {
            // A floor removes nothing.
            _ if caller.scope().is_some() => {}
            Ok(_) if physical => self.compacted(revision).await?,
            // The revision is compacted already. Its physical removal may still be in progress.
            Err(Error::Compacted) if physical => {
                self.compacted(self.views.mvcc.compact_revision()).await?;
            }
            _ => {}
        }
        let CommandResponse::Compaction(mut response) = answer? else {
            return Err(Error::unexpected_reply().into());
        };
        response.header = self.headers.complete_header(response.header);
        Ok(Response::new(response))
    }

    /// Waits until revisions up to `revision` are removed.
    async fn compacted(&self, revision: i64) -> Result<(), Error> {
        let (done, is_done) = oneshot::channel();
        let callback = Box::new(move || {
            // The client may have gone.
            let _ = done.send(());
        });
        self.views.mvcc.on_compacted(revision, callback);
        is_done.await.map_err(|_| Error::Stopped)
    }
}
