//! The call that changes keyspaces.

use etcd_proto::etcdserverpb::{CommandAdditions, TenantKeyspaceRequest, TenantKeyspaceResponse};
use prost::Message as _;
use tonic::{Request, Response, Status};

use crate::Error;
use crate::call::caller::Caller;
use crate::call::read_index::make_linearizable;
use crate::components::Components;
use crate::proposal::command::EncodedCommand;
use crate::tenants::TenantService;

impl TenantService {
    pub(crate) async fn tenant_keyspace(
        &self,
        request: Request<TenantKeyspaceRequest>,
    ) -> Result<Response<TenantKeyspaceResponse>, Status> {
        let Components { raft, views, limits, headers, authorizer, proposer, .. } = &*self.0;
        let (caller, request) = Caller::split(request);
        let deadline = caller.deadline(limits);
        make_linearizable(raft, deadline).await?;
        authorizer.permit_admin(&caller, deadline).await?;
        let prefix = request.prefix.clone();
        let command = CommandAdditions { keyspace_change: Some(request), ..Default::default() };
        let command = EncodedCommand::of_bytes(command.encode_to_vec().into());
        proposer.check_backlog(command.kind())?;
        let (reply, _) = proposer.propose_encoded(command, &deadline, caller.traced()).await?;
        reply.map_err(Error::from)?;
        Ok(Response::new(TenantKeyspaceResponse {
            header: Some(headers.header(views.mvcc.revision())),
            keyspace: views.auth.store().keyspace(&prefix).cloned(),
        }))
    }
}
