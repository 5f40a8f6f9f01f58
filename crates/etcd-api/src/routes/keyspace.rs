//! Finds the keyspace of a call before its handler gets it, and keeps the prefix out of its status.

use std::sync::Arc;

use axum::http::{HeaderMap, Response};
use etcd_auth::Store;
use etcd_grpc::deadline::Deadline;
use etcd_grpc::method_metrics::MethodMetrics;
use etcd_grpc::methods::GrpcService;
use http_body_util::BodyExt as _;
use tonic::Status;
use tonic::body::Body;

use crate::authorization::authorizer::Authorizer;
use crate::call::caller::Caller;
use crate::call::read_index::make_linearizable;
use crate::call::scope::Scope;

/// Gives a caller the scope of its user's keyspace, if there is one. It refuses nothing, so that the errors of each
/// handler keep etcd's order, and `status` works while a keyspace is closed.
pub(super) async fn enter(
    authorizer: &Authorizer,
    caller: &mut Caller,
    method: &MethodMetrics,
    deadline: Deadline,
) {
    let Ok(identity) = authorizer.authenticate(caller, deadline).await else { return };
    if identity.is_anonymous() {
        return;
    }
    let mut store = authorizer.auth().store();
    if uses_keys(method.service)
        && !has_access(&store, &identity.user)
        && authorizer.raft.leader().is_some()
    {
        // This member may lag behind a new keyspace or the end of a restore. If that stays unknown, the handler refuses.
        let _ = make_linearizable(&authorizer.raft, deadline).await;
        store = authorizer.auth().store();
    }
    if let Some(prefix) = store.keyspace_of(&identity.user) {
        let epoch = store.keyspace(prefix).map_or(0, |keyspace| keyspace.epoch);
        caller.enter(Scope::new(prefix, epoch));
    }
    // A signature takes longer to verify than most of these calls to serve. Calls that last see their token expire.
    if method.service == GrpcService::Kv && !authorizer.outlasts_changes(caller) {
        caller.note_verified_jwt(identity);
    }
}

/// The other services also answer without a quorum, and must not wait for one.
fn uses_keys(service: GrpcService) -> bool {
    use GrpcService::{Election, History, Kv, Lease, Lock, Watch};
    matches!(service, Kv | Watch | Lease | Lock | Election | History)
}

/// Whether a user has a role or an open keyspace.
fn has_access(store: &Store, user: &str) -> bool {
    match store.keyspace_of(user) {
        Some(prefix) => store.keyspace(prefix).is_some_and(|keyspace| keyspace.is_open),
        None => store.roles_of(user).is_ok_and(|roles| !roles.is_empty()),
    }
}

/// Removes the prefix from the status of a response, which is in its headers or in its trailers.
pub(super) fn hide_prefix(scope: Arc<Scope>, mut response: Response<Body>) -> Response<Body> {
    hide_in_status(&scope, response.headers_mut());
    response.map(|body| {
        Body::new(body.map_frame(move |mut frame| {
            if let Some(trailers) = frame.trailers_mut() {
                hide_in_status(&scope, trailers);
            }
            frame
        }))
    })
}

fn hide_in_status(scope: &Scope, headers: &mut HeaderMap) {
    let has_text = headers.get(Status::GRPC_MESSAGE).is_some_and(|text| !text.is_empty());
    if has_text && let Some(status) = Status::from_header_map(headers) {
        let hidden = Status::new(status.code(), scope.hide_prefix(status.message()));
        hidden.add_header(headers).expect("any text is escaped for a header");
    }
}
