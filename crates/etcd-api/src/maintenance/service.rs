//! The Maintenance service.

use std::sync::Arc;

use etcd_apply::{CommandResponse, Reply, Views};
use etcd_auth::Identity;
use etcd_budget::{Client, Pool, Reservation};
use etcd_grpc::deadline::Deadline;
use etcd_membership::MemberId;
use etcd_metrics::Stopwatch;
use etcd_proto::etcdserverpb::alarm_request::AlarmAction;
use etcd_proto::etcdserverpb::{
    AlarmRequest, AlarmResponse, DefragmentRequest, DefragmentResponse, DowngradeRequest,
    DowngradeResponse, HashKvRequest, HashKvResponse, HashRequest, HashResponse,
    InternalRaftRequest, MoveLeaderRequest, MoveLeaderResponse, SnapshotRequest, StatusRequest,
    StatusResponse,
};
use etcd_raft::{RaftInternals, TransferError};
use tonic::{Request, Response, Status};

use crate::admission::accounting::Admission;
use crate::authorization::authorizer::Authorizer;
use crate::call::caller::Caller;
use crate::call::limits::NO_LIMIT;
use crate::call::response_header::ResponseHeaders;
use crate::maintenance::downgrade::Downgrader;
use crate::maintenance::member_status::{StatusReporter, status};
use crate::maintenance::snapshot::SnapshotSender;
use crate::maintenance::snapshot_file::Source;
use crate::maintenance::{keyspace_size, snapshot};
use crate::proposal::client_writes::ClientWrites;
use crate::proposal::command::EncodedCommand;
use crate::{Error, Health, Limits};

/// Serves Maintenance.
pub(crate) struct MaintenanceService {
    pub(super) raft: RaftInternals<Reply>,
    pub(super) views: Views,
    pub(super) limits: Limits,
    pub(super) health: Health,
    /// Further calls wait here, and not on a thread each.
    pub(super) defragmenting: Arc<tokio::sync::Mutex<()>>,
    pub(super) headers: Arc<ResponseHeaders>,
    pub(super) authorizer: Arc<Authorizer>,
    pub(super) admission: Arc<Admission>,
    pub(super) writer: Arc<ClientWrites>,
    pub(super) status_reporter: Arc<StatusReporter>,
    pub(super) snapshots: Arc<SnapshotSender>,
    pub(super) downgrader: Arc<Downgrader>,
}

impl MaintenanceService {
    /// Checks that the caller is an administrator, and returns the message.
    async fn require_admin<T>(&self, request: Request<T>) -> Result<T, Error> {
        Ok(self.admin_client(request).await?.1)
    }

    /// Waits until an administrator may hash the store. Two do so at a time.
    async fn admit_hash<T>(&self, request: Request<T>) -> Result<(Reservation, T), Error> {
        let (client, message) = self.admin_client(request).await?;
        Ok((
            self.admission.budget().reserve(Pool::Hashes, &client, Pool::MIN_BYTES / 2).await?,
            message,
        ))
    }

    async fn admin_client<T>(&self, request: Request<T>) -> Result<(Client, T), Error> {
        let deadline = Deadline::of(request.metadata(), self.limits.request_timeout);
        let (caller, message) = Caller::split(request);
        self.authorizer.permit_admin(&caller, deadline).await?;
        Ok((self.admission.client(&caller), message))
    }

    pub(crate) async fn alarm(
        &self,
        request: Request<AlarmRequest>,
    ) -> Result<Response<AlarmResponse>, Status> {
        let deadline = Deadline::of(request.metadata(), self.limits.request_timeout);
        let (caller, request) = Caller::split(request);
        match request.action == AlarmAction::Get as i32 {
            true => self.authorizer.permit_any_user(&caller, deadline).await.map(drop)?,
            false => self.authorizer.permit_admin(&caller, deadline).await?,
        }
        // A list is proposed too, since `endpoint health` relies on it to show that the cluster commits.
        let alarm = Some(request);
        let command = EncodedCommand::of(&InternalRaftRequest { alarm, ..Default::default() });
        let (answer, _) = self.writer.propose_for(&caller, command, &deadline).await?;
        let CommandResponse::Alarm(mut response) = answer else {
            return Err(Error::unexpected_reply().into());
        };
        response.header = self.headers.complete_header(response.header);
        Ok(Response::new(response))
    }

    pub(crate) async fn status(
        &self,
        request: Request<StatusRequest>,
    ) -> Result<Response<StatusResponse>, Status> {
        let deadline = Deadline::of(request.metadata(), self.limits.request_timeout);
        let (caller, _) = Caller::split(request);
        let keyspace = self.authorizer.permit_any_user(&caller, deadline).await?.keyspace;
        let mut response = status(&self.status_reporter);
        if !keyspace.is_empty() {
            let client = self.admission.client(&caller);
            keyspace_size::replace_sizes(&self.views, &client, &keyspace, &mut response).await?;
        }
        Ok(Response::new(response))
    }

    pub(crate) async fn hash_kv(
        &self,
        request: Request<HashKvRequest>,
    ) -> Result<Response<HashKvResponse>, Status> {
        let (memory, HashKvRequest { revision }) = self.admit_hash(request).await?;
        let mvcc = self.views.mvcc.clone();
        // The hash reads all revisions.
        let hash = tokio::task::spawn_blocking(move || {
            let _memory = memory;
            mvcc.hash_kv(revision)
        })
        .await;
        let hash = hash.map_err(|_| Error::Stopped)?.map_err(Error::from)?;
        Ok(Response::new(HashKvResponse {
            header: Some(self.headers.header(self.views.mvcc.revision())),
            hash: hash.hash,
            compact_revision: hash.compact_revision,
            hash_revision: hash.hash_revision,
        }))
    }

    pub(crate) async fn defragment(
        &self,
        request: Request<DefragmentRequest>,
    ) -> Result<Response<DefragmentResponse>, Status> {
        self.require_admin(request).await?;
        let (health, storage) = (self.health.clone(), self.views.storage.clone());
        let turn = self.defragmenting.clone().lock_owned().await;
        // The defragmentation goes on if the client cancels the call.
        let compacted = tokio::task::spawn_blocking(move || {
            let _turn = turn;
            let _defragmentation = health.begin_defragmentation();
            tracing::info!("starting defragment");
            let (before, started) = (storage.internals().database_sizes(), Stopwatch::start());
            tracing::info!(
                current_db_size_bytes = before.total,
                current_db_size_in_use_bytes = before.in_use,
                "defragmenting"
            );
            storage.compact().inspect(|_| {
                let after = storage.internals().database_sizes();
                tracing::info!(
                    current_db_size_bytes = after.total, current_db_size_in_use_bytes = after.in_use,
                    took = ?started.elapsed(), "finished defragmenting directory"
                );
                tracing::info!("finished defragment");
            })
        });
        let compacted = compacted.await;
        compacted.map_err(|_| Error::Stopped)?.map_err(Error::other)?;
        let header = self.headers.added_header();
        Ok(Response::new(DefragmentResponse { header }))
    }

    pub(crate) async fn hash(
        &self,
        request: Request<HashRequest>,
    ) -> Result<Response<HashResponse>, Status> {
        let (memory, _) = self.admit_hash(request).await?;
        let views = self.views.clone();
        let hash = move || {
            let _memory = memory;
            let started = Stopwatch::start();
            let hash = views.buckets(|buckets| buckets.hash());
            views.metrics().hashes.record_duration(started.elapsed());
            hash
        };
        // The hash reads the whole state.
        let hash = tokio::task::spawn_blocking(hash).await;
        let hash = hash.map_err(|_| Error::Stopped)?.map_err(Error::from)?;
        let header = Some(self.headers.header(self.views.mvcc.revision()));
        Ok(Response::new(HashResponse { header, hash }))
    }

    pub(crate) async fn snapshot(
        &self,
        request: Request<SnapshotRequest>,
    ) -> Result<Response<snapshot::Messages>, Status> {
        let deadline = Deadline::of(request.metadata(), self.limits.request_timeout);
        let (caller, _) = Caller::split(request);
        let check = |views: &Views, user: &Identity| match user.keyspace.is_empty() {
            true => views.check_admin(user),
            false => Ok(views.auth.store().check_keyspace(user)?),
        };
        let identity = self.authorizer.permit(&caller, deadline, check).await?;
        let source = if identity.keyspace.is_empty() {
            let cluster = self.headers.header(0).cluster_id;
            Source::Cluster(etcd_apply::HistoryRow { cluster, history: self.raft.history_id() })
        } else {
            Source::Keyspace(identity)
        };
        let client = self.admission.client(&caller);
        Ok(Response::new(snapshot::start(Arc::clone(&self.snapshots), client, source)))
    }

    pub(crate) async fn move_leader(
        &self,
        request: Request<MoveLeaderRequest>,
    ) -> Result<Response<MoveLeaderResponse>, Status> {
        let deadline = Deadline::of(request.metadata(), NO_LIMIT);
        let target = MemberId(self.require_admin(request).await?.target_id);
        let moved = self.raft.transfer_leader(target, deadline.at).await;
        moved.map_err(|error| match error {
            TransferError::NotLeader => Error::NotLeader,
            TransferError::BadTarget => Error::BadLeaderTransferee,
            TransferError::TimedOut => Error::LeaderTransferTimeout,
            TransferError::Stopped => Error::Stopped,
        })?;
        let header = self.headers.added_header();
        Ok(Response::new(MoveLeaderResponse { header }))
    }

    pub(crate) async fn downgrade(
        &self,
        request: Request<DowngradeRequest>,
    ) -> Result<Response<DowngradeResponse>, Status> {
        let deadline = Deadline::of(request.metadata(), self.limits.request_timeout);
        let (caller, request) = Caller::split(request);
        self.authorizer.permit_admin(&caller, deadline).await?;
        Ok(Response::new(self.downgrader.execute_downgrade(&caller, &request, deadline).await?))
    }
}
