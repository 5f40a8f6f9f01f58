//! The Auth service: users, roles, permissions and tokens.

use std::future::Future;
use std::sync::Arc;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use etcd_apply::{AuthResponse, CommandResponse, Views};
use etcd_proto::etcdserverpb::{ResponseHeader, *};
use tonic::{Request, Response, Status};

use crate::admission::accounting::Admission;
use crate::auth::login::Login;
use crate::auth::password_change;
use crate::authorization::auth_log;
use crate::authorization::authorizer::Authorizer;
use crate::call::caller::Caller;
use crate::call::response_header::ResponseHeaders;
use crate::proposal::client_writes::ClientWrites;
use crate::proposal::command::EncodedCommand;
use crate::{Authentication, Error, Limits};

/// The maximum number of attempts to replace an earlier permission.
const MAX_REPLACEMENTS: usize = 4;

/// Makes a command of a request.
macro_rules! command {
    ($field:ident) => {
        |message| InternalRaftRequest { $field: Some(message), ..Default::default() }
    };
}

/// Proposes every request, reads included. So a response has all changes committed before it, and
/// the caller's rights are checked when the command is applied.
pub(crate) struct AuthService {
    pub(super) views: Views,
    pub(super) limits: Limits,
    pub(super) authentication: Authentication,
    pub(super) headers: Arc<ResponseHeaders>,
    pub(super) authorizer: Arc<Authorizer>,
    pub(super) admission: Arc<Admission>,
    pub(super) writer: Arc<ClientWrites>,
    pub(super) login: Arc<Login>,
}

impl AuthService {
    /// Proposes a command as the caller's user.
    async fn propose(
        &self,
        caller: &Caller,
        command: InternalRaftRequest,
    ) -> Result<(AuthResponse, Option<ResponseHeader>), Status> {
        let deadline = caller.deadline(&self.limits);
        let command = EncodedCommand::of(&command);
        self.with_header(self.writer.propose_for(caller, command, &deadline).await?.0)
    }

    fn with_header(
        &self,
        response: CommandResponse,
    ) -> Result<(AuthResponse, Option<ResponseHeader>), Status> {
        match response {
            CommandResponse::Auth(answer, revision) => {
                Ok((answer, Some(self.headers.header(revision))))
            }
            _ => Err(Error::unexpected_reply().into()),
        }
    }

    /// Proposes a change, whose response has only a header.
    async fn change<T>(
        &self,
        method: &str,
        request: Request<T>,
        command: impl FnOnce(T) -> InternalRaftRequest,
    ) -> Result<Option<ResponseHeader>, Status> {
        let (caller, message) = Caller::split(request);
        match self.logged(method, &caller, self.propose(&caller, command(message))).await? {
            (AuthResponse::Changed, header) => Ok(header),
            _ => Err(Error::unexpected_reply().into()),
        }
    }

    /// Runs a change, and logs who has asked for it.
    async fn logged<T>(
        &self,
        method: &str,
        caller: &Caller,
        change: impl Future<Output = Result<T, Status>>,
    ) -> Result<T, Status> {
        let mut line = auth_log::ChangeLine::new(method, self.admission.client(caller));
        let outcome = change.await;
        line.error = outcome.as_ref().err().map(|status| status.message().to_owned());
        outcome
    }

    /// Proposes a read that returns names.
    async fn names<T>(
        &self,
        request: Request<T>,
        command: impl FnOnce(T) -> InternalRaftRequest,
    ) -> Result<(Vec<String>, Option<ResponseHeader>), Status> {
        let (caller, message) = Caller::split(request);
        match self.propose(&caller, command(message)).await? {
            (AuthResponse::Names(names), header) => Ok((names, header)),
            _ => Err(Error::unexpected_reply().into()),
        }
    }

    /// Grants a permission, which replaces an earlier one on the same range.
    ///
    /// The command alone may leave the earlier permission beside the new one
    /// ([`Store::grant_permission`]), and on some members only. The user would keep a right that the
    /// administrator wants to take away. Where that can happen, or has happened through a concurrent
    /// change, this revokes all permissions on the range together with the grant. A new rule for the
    /// command itself would make members of different releases diverge.
    ///
    /// [`Store::grant_permission`]: etcd_auth::Store::grant_permission
    async fn grant(
        &self,
        caller: &Caller,
        request: AuthRoleGrantPermissionRequest,
    ) -> Result<Option<ResponseHeader>, Status> {
        let grant = || command!(auth_role_grant_permission)(request.clone());
        let AuthRoleGrantPermissionRequest { name, perm } = &request;
        let permission = perm.clone().unwrap_or_default();
        let mut revokes = self.views.auth.store().grant_depends_on_order(name, &permission);
        for _ in 0..=MAX_REPLACEMENTS {
            let (_, header) = if revokes {
                let revoke = AuthRoleRevokePermissionRequest {
                    role: name.clone(),
                    key: permission.key.clone(),
                    range_end: permission.range_end.clone(),
                };
                let revoke = command!(auth_role_revoke_permission)(revoke);
                // No user loses a right for a moment. The revocation fails if another administrator was faster.
                let commands = [revoke, grant()].map(|command| EncodedCommand::of(&command));
                let deadline = caller.deadline(&self.limits);
                self.with_header(self.writer.propose_pair_for(caller, commands, &deadline).await?)?
            } else {
                self.propose(caller, grant()).await?
            };
            if self.views.auth.store().has_granted(name, &permission) {
                return Ok(header);
            }
            revokes = true;
        }
        // Other administrators keep changing the same permission.
        Err(Error::TooManyRequests.into())
    }

    pub(crate) async fn auth_enable(
        &self,
        request: Request<AuthEnableRequest>,
    ) -> Result<Response<AuthEnableResponse>, Status> {
        let header = self.change("AuthEnable", request, command!(auth_enable)).await?;
        Ok(Response::new(AuthEnableResponse { header }))
    }

    pub(crate) async fn auth_disable(
        &self,
        request: Request<AuthDisableRequest>,
    ) -> Result<Response<AuthDisableResponse>, Status> {
        let header = self.change("AuthDisable", request, command!(auth_disable)).await?;
        Ok(Response::new(AuthDisableResponse { header }))
    }

    pub(crate) async fn auth_status(
        &self,
        request: Request<AuthStatusRequest>,
    ) -> Result<Response<AuthStatusResponse>, Status> {
        let (caller, message) = Caller::split(request);
        let command = command!(auth_status)(message);
        let (AuthResponse::Status { enabled, revision }, header) =
            self.propose(&caller, command).await?
        else {
            return Err(Error::unexpected_reply().into());
        };
        Ok(Response::new(AuthStatusResponse { header, enabled, auth_revision: revision }))
    }

    pub(crate) async fn authenticate(
        &self,
        request: Request<AuthenticateRequest>,
    ) -> Result<Response<AuthenticateResponse>, Status> {
        let (caller, message) = Caller::split(request);
        Ok(Response::new(self.login.log_in(&caller, message).await?))
    }

    pub(crate) async fn user_add(
        &self,
        mut request: Request<AuthUserAddRequest>,
    ) -> Result<Response<AuthUserAddResponse>, Status> {
        let message = request.get_mut();
        let password = std::mem::take(&mut message.password);
        if !message.options.is_some_and(|options| options.no_password) {
            let hash = self.authentication.hash(password).await?;
            message.hashed_password = BASE64_STANDARD.encode(hash);
        }
        let header = self.change("UserAdd", request, command!(auth_user_add)).await?;
        Ok(Response::new(AuthUserAddResponse { header }))
    }

    pub(crate) async fn user_get(
        &self,
        request: Request<AuthUserGetRequest>,
    ) -> Result<Response<AuthUserGetResponse>, Status> {
        let (roles, header) = self.names(request, command!(auth_user_get)).await?;
        Ok(Response::new(AuthUserGetResponse { header, roles }))
    }

    pub(crate) async fn user_list(
        &self,
        request: Request<AuthUserListRequest>,
    ) -> Result<Response<AuthUserListResponse>, Status> {
        let (users, header) = self.names(request, command!(auth_user_list)).await?;
        Ok(Response::new(AuthUserListResponse { header, users }))
    }

    pub(crate) async fn user_delete(
        &self,
        request: Request<AuthUserDeleteRequest>,
    ) -> Result<Response<AuthUserDeleteResponse>, Status> {
        let header = self.change("UserDelete", request, command!(auth_user_delete)).await?;
        Ok(Response::new(AuthUserDeleteResponse { header }))
    }

    pub(crate) async fn user_change_password(
        &self,
        request: Request<AuthUserChangePasswordRequest>,
    ) -> Result<Response<AuthUserChangePasswordResponse>, Status> {
        let (caller, message) = Caller::split(request);
        let change = async {
            let message =
                password_change::prepare(&self.authorizer, &self.limits, &caller, message).await?;
            self.propose(&caller, command!(auth_user_change_password)(message)).await
        };
        let (_, header) = self.logged("UserChangePassword", &caller, change).await?;
        Ok(Response::new(AuthUserChangePasswordResponse { header }))
    }

    pub(crate) async fn user_grant_role(
        &self,
        request: Request<AuthUserGrantRoleRequest>,
    ) -> Result<Response<AuthUserGrantRoleResponse>, Status> {
        let header = self.change("UserGrantRole", request, command!(auth_user_grant_role)).await?;
        Ok(Response::new(AuthUserGrantRoleResponse { header }))
    }

    pub(crate) async fn user_revoke_role(
        &self,
        request: Request<AuthUserRevokeRoleRequest>,
    ) -> Result<Response<AuthUserRevokeRoleResponse>, Status> {
        let header =
            self.change("UserRevokeRole", request, command!(auth_user_revoke_role)).await?;
        Ok(Response::new(AuthUserRevokeRoleResponse { header }))
    }

    pub(crate) async fn role_add(
        &self,
        request: Request<AuthRoleAddRequest>,
    ) -> Result<Response<AuthRoleAddResponse>, Status> {
        let header = self.change("RoleAdd", request, command!(auth_role_add)).await?;
        Ok(Response::new(AuthRoleAddResponse { header }))
    }

    pub(crate) async fn role_get(
        &self,
        request: Request<AuthRoleGetRequest>,
    ) -> Result<Response<AuthRoleGetResponse>, Status> {
        let (caller, message) = Caller::split(request);
        let command = command!(auth_role_get)(message);
        let (AuthResponse::Permissions(perm), header) = self.propose(&caller, command).await?
        else {
            return Err(Error::unexpected_reply().into());
        };
        Ok(Response::new(AuthRoleGetResponse { header, perm }))
    }

    pub(crate) async fn role_list(
        &self,
        request: Request<AuthRoleListRequest>,
    ) -> Result<Response<AuthRoleListResponse>, Status> {
        let (roles, header) = self.names(request, command!(auth_role_list)).await?;
        Ok(Response::new(AuthRoleListResponse { header, roles }))
    }

    pub(crate) async fn role_delete(
        &self,
        request: Request<AuthRoleDeleteRequest>,
    ) -> Result<Response<AuthRoleDeleteResponse>, Status> {
        let header = self.change("RoleDelete", request, command!(auth_role_delete)).await?;
        Ok(Response::new(AuthRoleDeleteResponse { header }))
    }

    pub(crate) async fn role_grant_permission(
        &self,
        request: Request<AuthRoleGrantPermissionRequest>,
    ) -> Result<Response<AuthRoleGrantPermissionResponse>, Status> {
        let (caller, message) = Caller::split(request);
        let header =
            self.logged("RoleGrantPermission", &caller, self.grant(&caller, message)).await?;
        Ok(Response::new(AuthRoleGrantPermissionResponse { header }))
    }

    pub(crate) async fn role_revoke_permission(
        &self,
        request: Request<AuthRoleRevokePermissionRequest>,
    ) -> Result<Response<AuthRoleRevokePermissionResponse>, Status> {
        let header = self
            .change("RoleRevokePermission", request, command!(auth_role_revoke_permission))
            .await?;
        Ok(Response::new(AuthRoleRevokePermissionResponse { header }))
    }
}
