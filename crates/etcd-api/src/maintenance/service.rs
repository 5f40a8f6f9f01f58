//! The Maintenance service.

use std::sync::Arc;

use etcd_apply::CommandResponse;
use etcd_budget::{Client, Pool, Reservation};
use etcd_figures::Stopwatch;
use etcd_membership::MemberId;
use etcd_proto::etcdserverpb::alarm_request::AlarmAction;
use etcd_proto::etcdserverpb::maintenance_server::Maintenance;
use etcd_proto::etcdserverpb::{
    AlarmRequest, AlarmResponse, DefragmentRequest, DefragmentResponse, DowngradeRequest,
    DowngradeResponse, HashKvRequest, HashKvResponse, HashRequest, HashResponse,
    InternalRaftRequest, MoveLeaderRequest, MoveLeaderResponse, SnapshotRequest, StatusRequest,
    StatusResponse,
};
use etcd_raft::TransferError;
use tonic::{Request, Response, Status};

use crate::call::caller::Caller;
use crate::grpc::deadline::Deadline;
use crate::maintenance::member_status::status;
use crate::maintenance::snapshot;
use crate::proposal::command::EncodedCommand;
use crate::state::limits::NO_LIMIT;
use crate::{Api, Error};

pub(crate) struct MaintenanceService {
    api: Arc<Api>,
}

impl MaintenanceService {
    pub(crate) fn new(api: Arc<Api>) -> MaintenanceService {
        MaintenanceService { api }
    }

    /// Checks that the caller is an administrator, and returns the message.
    async fn require_admin<T>(&self, request: Request<T>) -> Result<T, Error> {
        Ok(self.admin_client(request).await?.1)
    }

    /// Waits until an administrator may hash the store. Two do so at a time.
    async fn admit_hash<T>(&self, request: Request<T>) -> Result<(Reservation, T), Error> {
        let (client, message) = self.admin_client(request).await?;
        Ok((self.api.budget().reserve(Pool::Hashes, &client, Pool::MIN_BYTES / 2).await?, message))
    }

    async fn admin_client<T>(&self, request: Request<T>) -> Result<(Client, T), Error> {
        let deadline = Deadline::of(request.metadata(), self.api.limits.request_timeout);
        let (caller, message) = Caller::split(request);
        self.api.permit_admin(&caller, deadline).await?;
        Ok((self.api.client(&caller), message))
    }
}

#[tonic::async_trait]
impl Maintenance for MaintenanceService {
    type SnapshotStream = snapshot::Messages;

    async fn alarm(
        &self,
        request: Request<AlarmRequest>,
    ) -> Result<Response<AlarmResponse>, Status> {
        let deadline = Deadline::of(request.metadata(), self.api.limits.request_timeout);
        let (caller, request) = Caller::split(request);
        match request.action == AlarmAction::Get as i32 {
            true => self.api.permit_any_user(&caller, deadline).await.map(drop)?,
            false => self.api.permit_admin(&caller, deadline).await?,
        }
        let alarm = Some(request);
        let command = EncodedCommand::of(&InternalRaftRequest { alarm, ..Default::default() });
        let (answer, _) = self.api.propose_for(&caller, command, &deadline).await?;
        let CommandResponse::Alarm(mut response) = answer else {
            return Err(Error::unexpected_reply().into());
        };
        response.header = self.api.complete_header(response.header);
        Ok(Response::new(response))
    }

    async fn status(
        &self,
        request: Request<StatusRequest>,
    ) -> Result<Response<StatusResponse>, Status> {
        let deadline = Deadline::of(request.metadata(), self.api.limits.request_timeout);
        self.api.permit_any_user(&Caller::split(request).0, deadline).await?;
        Ok(Response::new(status(&self.api)))
    }

    async fn hash_kv(
        &self,
        request: Request<HashKvRequest>,
    ) -> Result<Response<HashKvResponse>, Status> {
        let (memory, HashKvRequest { revision }) = self.admit_hash(request).await?;
        let mvcc = self.api.views.mvcc.clone();
        // The hash reads all revisions.
        let hash = tokio::task::spawn_blocking(move || {
            let _memory = memory;
            mvcc.hash_kv(revision)
        })
        .await;
        let hash = hash.map_err(|_| Error::Stopped)?.map_err(Error::from)?;
        Ok(Response::new(HashKvResponse {
            header: Some(self.api.header(self.api.views.mvcc.revision())),
            hash: hash.hash,
            compact_revision: hash.compact_revision,
            hash_revision: hash.hash_revision,
        }))
    }

    async fn defragment(
        &self,
        request: Request<DefragmentRequest>,
    ) -> Result<Response<DefragmentResponse>, Status> {
        self.require_admin(request).await?;
        let api = self.api.clone();
        // The defragmentation goes on if the client cancels the call.
        let compacted = tokio::task::spawn_blocking(move || {
            let _defragmentation = api.health.begin_defragmentation();
            tracing::info!("starting defragment");
            let (before, started) = (api.views.storage.database_sizes(), Stopwatch::start());
            tracing::info!(
                current_db_size_bytes = before.total,
                current_db_size_in_use_bytes = before.in_use,
                "defragmenting"
            );
            api.views.storage.compact().inspect(|_| {
                let after = api.views.storage.database_sizes();
                tracing::info!(
                    current_db_size_bytes = after.total, current_db_size_in_use_bytes = after.in_use,
                    took = ?started.elapsed(), "finished defragmenting directory"
                );
                tracing::info!("finished defragment");
            })
        });
        let compacted = compacted.await;
        compacted.map_err(|_| Error::Stopped)?.map_err(Error::other)?;
        let header = self.api.added_header();
        Ok(Response::new(DefragmentResponse { header }))
    }

    async fn hash(&self, request: Request<HashRequest>) -> Result<Response<HashResponse>, Status> {
        let (memory, _) = self.admit_hash(request).await?;
        let views = self.api.views.clone();
        let hash = move || {
            let _memory = memory;
            let started = Stopwatch::start();
            let hash = views.buckets(|buckets| buckets.hash());
            views.figures.hashes.record_duration(started.elapsed());
            hash
        };
        // The hash reads the whole state.
        let hash = tokio::task::spawn_blocking(hash).await;
        let hash = hash.map_err(|_| Error::Stopped)?.map_err(Error::from)?;
        let header = Some(self.api.header(self.api.views.mvcc.revision()));
        Ok(Response::new(HashResponse { header, hash }))
    }

    async fn snapshot(
        &self,
        request: Request<SnapshotRequest>,
    ) -> Result<Response<Self::SnapshotStream>, Status> {
        let (client, _) = self.admin_client(request).await?;
        Ok(Response::new(snapshot::start(Arc::clone(&self.api), client)))
    }

    async fn move_leader(
        &self,
        request: Request<MoveLeaderRequest>,
    ) -> Result<Response<MoveLeaderResponse>, Status> {
        let deadline = Deadline::of(request.metadata(), NO_LIMIT);
        let target = MemberId(self.require_admin(request).await?.target_id);
        let moved = self.api.raft.transfer_leader(target, deadline.at).await;
        moved.map_err(|error| match error {
            TransferError::NotLeader => Error::NotLeader,
            TransferError::BadTarget => Error::BadLeaderTransferee,
            TransferError::TimedOut => Error::LeaderTransferTimeout,
            TransferError::Stopped => Error::Stopped,
        })?;
        let header = self.api.added_header();
        Ok(Response::new(MoveLeaderResponse { header }))
    }

    async fn downgrade(
        &self,
        request: Request<DowngradeRequest>,
    ) -> Result<Response<DowngradeResponse>, Status> {
        let deadline = Deadline::of(request.metadata(), self.api.limits.request_timeout);
        let (caller, request) = Caller::split(request);
        self.api.permit_admin(&caller, deadline).await?;
        Ok(Response::new(self.api.downgrade(&caller, &request, deadline).await?))
    }
}
