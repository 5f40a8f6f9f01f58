//! The service Tenants: the limits of users and key prefixes.

pub(crate) mod limits_files;
mod listing;

use std::sync::Arc;

use etcd_apply::LimitsCommand;
use etcd_proto::etcdserverpb::{
    LimitsChange, TenantLimitRequest, TenantLimitResponse, TenantListRequest, TenantListResponse,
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

/// Serves Tenants.
pub(crate) struct TenantService(pub(crate) Arc<Components>);

impl TenantService {
    pub(crate) async fn tenant_list(
        &self,
        request: Request<TenantListRequest>,
    ) -> Result<Response<TenantListResponse>, Status> {
        let Components { raft, views, limits, headers, authorizer, admission, .. } = &*self.0;
        let (caller, TenantListRequest { limits_only }) = Caller::split(request);
        admission.throttle(&caller, b"", |_| Some(0)).await?;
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
        list.header = Some(headers.header(views.mvcc.revision()));
        let bytes = prost::Message::encoded_len(&list);
        admission.record_response(&caller, "TenantList", b"", bytes, bytes);
        Ok(holding(list, admission.count_response(&caller, LIST_COPIES * bytes)))
    }

    pub(crate) async fn tenant_limit(
        &self,
        request: Request<TenantLimitRequest>,
    ) -> Result<Response<TenantLimitResponse>, Status> {
        let Components { raft, views, limits, headers, authorizer, proposer, .. } = &*self.0;
        let (caller, request) = Caller::split(request);
        let deadline = caller.deadline(limits);
        make_linearizable(raft, deadline).await?;
        authorizer.permit_admin(&caller, deadline).await?;
        if request.users.iter().any(|user| user.name.is_empty()) {
            return Err(Error::UserEmpty.into());
        }
        let files = match views.tenants().is_replicated() {
            true => None,
            false => Some(limits_files::read_all(&self.0, deadline).await?),
        };
        let (prefixes, users) = (request.prefixes.len(), request.users.len());
        let command = LimitsCommand::Change(LimitsChange { request: Some(request), files });
        let command = EncodedCommand::of_bytes(command.encode());
        proposer.check_backlog(command.kind())?;
        let (reply, _) = proposer.propose_encoded(command, &deadline, caller.traced()).await?;
        reply.map_err(Error::from)?;
        let client = self.0.admission.client(&caller);
        tracing::info!(%client, prefixes, users, "changed the limits of tenants");
        Ok(Response::new(TenantLimitResponse {
            header: Some(headers.header(views.mvcc.revision())),
        }))
    }
}
