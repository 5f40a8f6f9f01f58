//! The service Tenants: the limits of users and key prefixes, and keyspaces.

pub(crate) mod limits_files;
mod keyspaces;
mod listing;

use std::sync::Arc;

use bytes::Bytes;
use etcd_apply::{CommandResponse, LimitsCommand, NEWEST_RULES};
use etcd_grpc::deadline::Deadline;
use etcd_proto::etcdserverpb::{
    LimitsChange, TenantLimitRequest, TenantLimitResponse, TenantListRequest, TenantListResponse,
    TenantRules, TenantUpgradeRequest, TenantUpgradeResponse,
};
use tonic::{Request, Response, Status};

use crate::Error;
use crate::admission::accounting::holding;
use crate::call::caller::Caller;
use crate::call::read_index::make_linearizable;
use crate::components::Components;
use crate::proposal::command::EncodedCommand;

/// How often its encoded length a list takes in memory.
const LIST_COPIES: usize = 4;
const NOT_UPGRADED: &str = "etcdserver: max-leases needs the new rules of tenants: upgrade all members, and run `etcdctl tenant apply`";

/// Serves Tenants.
pub(crate) struct TenantService(pub(crate) Arc<Components>);

impl TenantService {
    pub(crate) async fn tenant_list(
        &self,
        request: Request<TenantListRequest>,
    ) -> Result<Response<TenantListResponse>, Status> {
        let Components { raft, views, limits, headers, authorizer, admission, .. } = &*self.0;
        let (caller, TenantListRequest { limits_only }) = Caller::split(request);
        let deadline = caller.deadline(limits);
        make_linearizable(raft, deadline).await?;
        let identity = authorizer.permit_any_user(&caller, deadline).await?;
        let only = match authorizer.may_see_names(&caller, &identity) {
            true => None,
            false if identity.is_anonymous() => return Err(Error::PermissionDenied.into()),
            false => Some(identity.user),
        };
        let (client, state) = (admission.client(&caller), views.clone());
        let list = move || listing::list(&state, only.as_deref(), limits_only);
        let mut list = admission.budget().read_large(&client, list).await.ok_or(Error::Stopped)?;
        list.retention_seconds = i64::try_from(self.0.retention.as_secs()).unwrap_or(i64::MAX);
        list.header = Some(headers.header(views.mvcc.revision()));
        let bytes = prost::Message::encoded_len(&list);
        admission.record_response(&caller, "TenantList", b"", bytes, bytes);
        Ok(holding(list, admission.count_response(&caller, LIST_COPIES * bytes)))
    }

    pub(crate) async fn tenant_limit(
        &self,
        request: Request<TenantLimitRequest>,
    ) -> Result<Response<TenantLimitResponse>, Status> {
        let Components { raft, views, limits, headers, authorizer, .. } = &*self.0;
        let (caller, request) = Caller::split(request);
        let deadline = caller.deadline(limits);
        make_linearizable(raft, deadline).await?;
        authorizer.permit_admin(&caller, deadline).await?;
        if request.users.iter().any(|user| user.name.is_empty()) {
            return Err(Error::UserEmpty.into());
        }
        let sets_max_leases = request.users.iter().any(|user| user.max_leases.is_some());
        if sets_max_leases && !views.tenants().is_upgraded() {
            return Err(Status::failed_precondition(NOT_UPGRADED));
        }
        let files = match views.tenants().is_replicated() {
            true => None,
            false => Some(limits_files::read_all(&self.0, deadline).await?),
        };
        let (prefixes, users) = (request.prefixes.len(), request.users.len());
        let command = LimitsCommand::Change(LimitsChange { request: Some(request), files });
        self.propose(command.encode(), &caller, deadline).await?;
        let client = self.0.admission.client(&caller);
        tracing::info!(%client, prefixes, users, "changed the limits of tenants");
        Ok(Response::new(TenantLimitResponse {
            header: Some(headers.header(views.mvcc.revision())),
        }))
    }

    pub(crate) async fn tenant_upgrade(
        &self,
        request: Request<TenantUpgradeRequest>,
    ) -> Result<Response<TenantUpgradeResponse>, Status> {
        let Components { raft, views, limits, headers, authorizer, admission, .. } = &*self.0;
        let (caller, TenantUpgradeRequest { dry_run }) = Caller::split(request);
        let deadline = caller.deadline(limits);
        make_linearizable(raft, deadline).await?;
        authorizer.permit_admin(&caller, deadline).await?;
        let is_due = !views.tenants().is_upgraded();
        if is_due {
            limits_files::check_all_upgraded(&self.0, deadline).await?;
        }
        if is_due && !dry_run {
            let command = LimitsCommand::Upgrade(TenantRules { rules: NEWEST_RULES });
            self.propose(command.encode(), &caller, deadline).await?;
            let client = admission.client(&caller);
            tracing::info!(%client, rules = NEWEST_RULES, "upgraded the rules of tenants");
        }
        let header = Some(headers.header(views.mvcc.revision()));
        Ok(Response::new(TenantUpgradeResponse { header }))
    }

    async fn propose(
        &self,
        command: Bytes,
        caller: &Caller,
        deadline: Deadline,
    ) -> Result<CommandResponse, Error> {
        let proposer = &self.0.proposer;
        let command = EncodedCommand::of_bytes(command);
        proposer.check_backlog(command.kind())?;
        let (reply, _) = proposer.propose_encoded(command, &deadline, caller.traced()).await?;
        reply.map_err(Error::from)
    }
}
