//! Checks that every call passes before its service gets it, as in etcd's gRPC interceptors.

use axum::http::{HeaderMap, Request};
use etcd_apply::{Reply, Views};
use etcd_grpc::client_library::CLIENT_API_VERSION;
use etcd_grpc::header_lookup::find_header;
use etcd_grpc::methods::RpcType;
use etcd_grpc::{header_checks, methods};
use etcd_membership::MemberId;
use etcd_raft::RaftInternals;
use tonic::Status;

use crate::call::different_data::ALLOW_DISPUTED;
use crate::{Error, Metrics, Stopping};

/// What a member serves while its data may be wrong: all that an operator needs to look, to save a snapshot and to
/// recover.
const DISPUTED_SERVICES: [&str; 5] = [
    "/etcdserverpb.Maintenance/",
    "/etcdserverpb.Cluster/",
    "/etcdserverpb.Auth/Authenticate",
    "/grpc.health.",
    methods::CLIENT_LIST,
];

/// What decides whether this member serves a call.
pub(super) struct Interceptor {
    pub(super) raft: RaftInternals<Reply>,
    pub(super) views: Views,
    pub(super) member_id: MemberId,
    pub(super) stopping: Stopping,
    pub(super) metrics: Metrics,
}

impl Interceptor {
    /// Accepts or rejects a call. Methods that etcd counts have an [`RpcType`] here.
    pub(crate) fn check<B>(
        &self,
        request: &Request<B>,
        rpc_type: Option<RpcType>,
    ) -> Result<(), Status> {
        header_checks::check(request)?;
        Ok(self.check_member(request.uri().path(), request.headers(), rpc_type)?)
    }

    /// Checks whether this member can serve the call. The checks have etcd's order; the first that
    /// fails decides.
    fn check_member(
        &self,
        path: &str,
        headers: &HeaderMap,
        rpc_type: Option<RpcType>,
    ) -> Result<(), Error> {
        if self.stopping.is_stopping() {
            return Err(Error::Stopped);
        }
        if self.raft.is_disputed() && !is_served_in_dispute(path, headers) {
            return Err(Error::Corrupt);
        }
        if !methods::LEARNER_METHODS.contains(&path)
            && self.views.is_learner(self.member_id)
            && !self.views.is_read_replica()
        {
            return Err(Error::NotSupportedForLearner);
        }
        let version = find_header(headers, CLIENT_API_VERSION).map(|version| version.as_bytes());
        let version = version.map(std::str::from_utf8).transpose();
        let version = version.map_err(|_| Error::InvalidClientApiVersion)?;
        if let Some(rpc_type) = rpc_type {
            self.metrics.requests().count_client_request(rpc_type, version);
        }
        Ok(())
    }
}

fn is_served_in_dispute(path: &str, headers: &HeaderMap) -> bool {
    DISPUTED_SERVICES.iter().any(|it| path.starts_with(it))
        || path == "/etcdserverpb.KV/Range" && find_header(headers, ALLOW_DISPUTED).is_some()
}
