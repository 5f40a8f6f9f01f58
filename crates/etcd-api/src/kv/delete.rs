//! DeleteRange: checks the request, and proposes it.

use std::sync::Arc;

use etcd_apply::{CommandResponse, PagedResults, Views};
use etcd_grpc::methods::DELETE_RANGE;
use etcd_membership::MemberId;
use etcd_proto::etcdserverpb::{DeleteRangeRequest, DeleteRangeResponse, InternalRaftRequest};
use etcd_spans::Step;
use prost::Message as _;
use tonic::{Response, Status};

use crate::Error;
use crate::admission::accounting::holding;
use crate::call::caller::Caller;
use crate::call::request_stats::{RequestSummary, ResponseSize};
use crate::call::response_header::ResponseHeaders;
use crate::call::span_attributes;
use crate::kv::estimates::returned_keys;
use crate::kv::reader::RangeReader;
use crate::kv::request_checks::check_delete_range;
use crate::kv::response_layout;
use crate::kv::response_stream::ReadResponse;
use crate::kv::write_paging::{WritePaging, previous};
use crate::pipeline::room::Stored;
use crate::pipeline::write::Booked;
use crate::pipeline::{Admissible, Pipeline};
use crate::proposal::command::EncodedCommand;

/// Serves DeleteRange.
pub(crate) struct DeleteHandler {
    pub(super) pipeline: Pipeline,
    pub(super) views: Views,
    pub(super) headers: Arc<ResponseHeaders>,
    pub(super) reader: Arc<RangeReader>,
    pub(super) write_paging: Arc<WritePaging>,
}

impl DeleteHandler {
    /// Executes a delete.
    pub(crate) async fn execute_delete(
        &self,
        caller: &Caller,
        request: DeleteRangeRequest,
    ) -> Result<ReadResponse<Response<DeleteRangeResponse>>, Status> {
        let mut admitted = self.pipeline.admit(caller, &request).await?;
        let (range, mut paging) = (previous(&request.key, &request.range_end), None);
        if request.prev_kv && returned_keys(&self.views, &range) > self.reader.inline_keys() {
            let memory =
                Box::pin(self.write_paging.reserve_deleted(caller, &range, admitted.deadline))
                    .await?;
            paging = memory.map(|memory| (PagedResults::default(), memory));
            admitted.restart_deadline();
        }
        let delete_range = Some(request);
        let mut command =
            EncodedCommand::of(&InternalRaftRequest { delete_range, ..Default::default() });
        command.paged = paging.as_ref().map(|(results, _)| results.clone());
        let (answer, ended) = admitted.propose(Booked::DELETE, command).await?;
        let CommandResponse::DeleteRange(mut reply) = answer else {
            return Err(Error::unexpected_reply().into());
        };
        reply.header = self.headers.complete_header(reply.header);
        let count = reply.deleted;
        let (bytes, response) = match paging {
            None => {
                let len = reply.encoded_len();
                let memory = self.pipeline.admission.count_response(caller, len);
                (len, ReadResponse::Short(holding(reply, memory)))
            }
            Some((results, memory)) => {
                let header = self.headers.with_leader(reply.header.take().unwrap_or_default());
                let lay_out =
                    |results| response_layout::of_delete(&header, &reply, results, caller.cut());
                let response =
                    Box::pin(self.write_paging.paged_response(results, memory, lay_out)).await?;
                (response.len, ReadResponse::Long(response))
            }
        };
        admitted.responded(ended, ResponseSize { count, bytes }, |admission| {
            admission.record_usage(caller, "DeleteRange", &range.key, bytes);
        });
        Ok(response)
    }
}

impl<'c> Admissible<'c> for &DeleteRangeRequest {
    fn rated_key(&self) -> Option<&[u8]> {
        None
    }

    fn response_bound(&self, _: &Views, _: &str) -> Option<usize> {
        None
    }

    fn summary(&mut self) -> Option<(&'static str, RequestSummary<'c>)> {
        Some((DELETE_RANGE, RequestSummary::delete_range(self)))
    }

    fn stored(&self) -> Stored<'_> {
        Stored::Nothing
    }

    fn check(&self, _: &Views, _: MemberId) -> Result<(), Error> {
        check_delete_range(self)
    }

    fn span(&self, caller: &Caller) -> Option<Step> {
        caller.step("delete_range", || span_attributes::delete_range(self))
    }
}
