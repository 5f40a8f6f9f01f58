//! Checks that every call passes before its service gets it, as in etcd's gRPC interceptors.

use axum::http::{HeaderMap, Request};
use etcd_grpc::header_lookup::find_header;
use etcd_grpc::methods::RpcType;
use etcd_grpc::{header_checks, methods};
use tonic::Status;

use crate::call::caller::CLIENT_API_VERSION;
use crate::{Api, Error};

/// What a member serves while its data may be wrong: all that an operator needs to look, to save a snapshot and to
/// recover.
const DISPUTED_SERVICES: [&str; 4] = [
    "/etcdserverpb.Maintenance/",
    "/etcdserverpb.Cluster/",
    "/etcdserverpb.Auth/Authenticate",
    "/grpc.health.",
];

/// Accepts or rejects a call. Methods that etcd counts have an [`RpcType`] here.
pub(crate) fn check<B>(
    api: &Api,
    request: &Request<B>,
    rpc_type: Option<RpcType>,
) -> Result<(), Status> {
    header_checks::check(request)?;
    Ok(check_member(api, request.uri().path(), request.headers(), rpc_type)?)
}

/// Checks whether this member can serve the call. The checks have etcd's order; the first that
/// fails decides.
fn check_member(
    api: &Api,
    path: &str,
    headers: &HeaderMap,
    rpc_type: Option<RpcType>,
) -> Result<(), Error> {
    if api.stopping.is_stopping() {
        return Err(Error::Stopped);
    }
    if api.raft.is_disputed() && !DISPUTED_SERVICES.iter().any(|it| path.starts_with(it)) {
        return Err(Error::Corrupt);
    }
    if !methods::LEARNER_METHODS.contains(&path)
        && api.views.is_learner(api.member_id)
        && !api.views.is_read_replica()
    {
        return Err(Error::NotSupportedForLearner);
    }
    let version = find_header(headers, CLIENT_API_VERSION).map(|version| version.as_bytes());
    let version = version.map(std::str::from_utf8).transpose();
    let version = version.map_err(|_| Error::InvalidClientApiVersion)?;
    if let Some(rpc_type) = rpc_type {
        api.metrics.requests().count_client_request(rpc_type, version);
    }
    Ok(())
}
