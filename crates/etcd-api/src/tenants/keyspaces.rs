//! The call that changes keyspaces.

use std::time::Duration;

use etcd_apply::CommandResponse;
use etcd_input::quote;
use etcd_proto::MIN_KEYSPACE_RETENTION_SECONDS;
use etcd_proto::etcdserverpb::tenant_keyspace_request::Action;
use etcd_proto::etcdserverpb::{CommandAdditions, TenantKeyspaceRequest, TenantKeyspaceResponse};
use prost::Message as _;
use tonic::{Request, Response, Status};

use super::TenantService;
use crate::call::caller::Caller;
use crate::call::read_index::make_linearizable;
use crate::components::Components;

const MIN_RETENTION: Duration = Duration::from_secs(MIN_KEYSPACE_RETENTION_SECONDS.cast_unsigned());
const SHORT_RETENTION: &str = "etcdserver: the compactions of keyspaces free no space, so the members need a periodic \
    --auto-compaction-retention of 10m or more";
const OLD_RULES: &str = "etcdserver: keyspaces need the new rules of tenants: upgrade all members, and run `etcdctl tenant apply`";

impl TenantService {
    pub(crate) async fn tenant_keyspace(
        &self,
        request: Request<TenantKeyspaceRequest>,
    ) -> Result<Response<TenantKeyspaceResponse>, Status> {
        let Components { raft, views, limits, headers, authorizer, admission, .. } = &*self.0;
        let (caller, request) = Caller::split(request);
        let deadline = caller.deadline(limits);
        make_linearizable(raft, deadline).await?;
        authorizer.permit_admin(&caller, deadline).await?;
        // A member of release 0.2.0 would log the command as malformed.
        if !views.tenants().is_upgraded() {
            return Err(Status::failed_precondition(OLD_RULES));
        }
        let is_first = may_create(&request) && views.auth.store().keyspaces().next().is_none();
        if is_first && self.0.retention < MIN_RETENTION {
            return Err(Status::failed_precondition(SHORT_RETENTION));
        }
        let prefix = quote(&request.prefix);
        let change = describe(&request);
        let command = CommandAdditions { keyspace_change: Some(request), ..Default::default() };
        let reply = self.propose(command.encode_to_vec().into(), &caller, deadline).await?;
        let CommandResponse::Keyspace(response) = reply else {
            return Err(Status::internal("etcdserver: the change of the keyspace has no response"));
        };
        if let Some(change) = change {
            let client = admission.client(&caller);
            tracing::info!(%client, %prefix, change, "changed a keyspace");
        }
        let revision = response.header.unwrap_or_default().revision;
        let header = Some(headers.header(revision));
        Ok(Response::new(TenantKeyspaceResponse { header, keyspace: response.keyspace }))
    }
}

fn may_create(request: &TenantKeyspaceRequest) -> bool {
    let creates = matches!(request.action, Some(Action::Assign(_) | Action::Close(_)));
    creates && !request.prefix.is_empty()
}

/// The change for the log. Grants are too many, and each member logs a bump itself.
fn describe(request: &TenantKeyspaceRequest) -> Option<String> {
    match request.action.as_ref()? {
        Action::Assign(user) => Some(format!("assign to user {}", quote(&user.name))),
        Action::Close(_) => Some("close".to_owned()),
        Action::OpenEpoch(_) => Some("open".to_owned()),
        Action::Remove(_) => Some("remove".to_owned()),
        Action::Grant(_) | Action::BumpRevision(_) => None,
    }
}
