//! Authenticate: a client gives a password and gets a token.

use std::sync::Arc;

use bytes::Bytes;
use etcd_apply::{AuthResponse, CommandResponse, Reply, Views};
use etcd_auth::{SimpleTokens, Token, TokenKind};
use etcd_grpc::deadline::{Deadline, SetBy};
use etcd_proto::etcdserverpb::{
    AuthenticateRequest, AuthenticateResponse, InternalAuthenticateRequest, InternalRaftRequest,
};
use etcd_raft::RaftInternals;
use futures_util::TryFutureExt as _;
use tokio::time::timeout_at;
use tonic::Status;

use crate::authorization::auth_log;
use crate::call::caller::Caller;
use crate::call::read_index::make_linearizable;
use crate::call::response_header::ResponseHeaders;
use crate::proposal::proposer::Proposer;
use crate::{Authentication, Error, Limits};

/// Serves Authenticate.
pub(crate) struct Login {
    pub(super) raft: RaftInternals<Reply>,
    pub(super) views: Views,
    pub(super) limits: Limits,
    pub(super) authentication: Authentication,
    pub(super) headers: Arc<ResponseHeaders>,
    pub(super) proposer: Arc<Proposer>,
}

impl Login {
    /// Checks a password and returns a token. Only the result goes through the log, not the
    /// password.
    pub(crate) async fn log_in(
        &self,
        caller: &Caller,
        request: AuthenticateRequest,
    ) -> Result<AuthenticateResponse, Status> {
        let deadline = || caller.deadline(&self.limits);
        let first = deadline();
        make_linearizable(&self.raft, first).await?;
        loop {
            // Under load a check may wait for longer than the member's limit, so only the client's
            // applies.
            let checked = self
                .check_password(caller, &request)
                .inspect_err(|error| auth_log::failed_login(caller, &request.name, error));
            let hash = match first.set_by {
                SetBy::Member => checked.await?,
                SetBy::Client => {
                    timeout_at(first.at, checked).await.map_err(|_| Error::DeadlineExceeded)??
                }
            };
            let remaining = match first.set_by {
                SetBy::Member => deadline(),
                SetBy::Client => first,
            };
            let response = self.issue_token(&request.name, remaining).await?;
            // The password may have changed since the check. Changes of other users must not delay a login.
            if self.views.auth.store().password_hash(&request.name) == Some(&hash) {
                return Ok(response);
            }
        }
    }

    /// Checks the password, and returns the hash that it was checked against.
    async fn check_password(
        &self,
        caller: &Caller,
        request: &AuthenticateRequest,
    ) -> Result<Bytes, Error> {
        let store = self.views.auth.store();
        store.check_login(&request.name)?;
        let hash = store.password_hash(&request.name).cloned().unwrap_or_default();
        if !self.authentication.verify(request.password.clone(), hash.clone()).await? {
            auth_log::wrong_password(caller, &request.name);
            return Err(Error::AuthFailed);
        }
        Ok(hash)
    }

    /// Issues a token that all members accept.
    async fn issue_token(
        &self,
        name: &str,
        deadline: Deadline,
    ) -> Result<AuthenticateResponse, Status> {
        let simple_token = match self.authentication.tokens() {
            TokenKind::Simple => SimpleTokens::random_prefix(),
            TokenKind::None | TokenKind::Jwt(_) => String::new(),
        };
        let authenticate = InternalAuthenticateRequest {
            name: name.to_owned(),
            simple_token,
            ..InternalAuthenticateRequest::default()
        };
        let command =
            InternalRaftRequest { authenticate: Some(authenticate), ..Default::default() };
        let answer = self.proposer.propose(&command, deadline.begun_now()).await?;
        let CommandResponse::Auth(AuthResponse::Authenticated { token, identity }, revision) =
            answer
        else {
            return Err(Error::unexpected_reply().into());
        };
        let token = match token {
            Some(Token(simple)) => simple,
            None => self.authentication.sign(identity).await?,
        };
        Ok(AuthenticateResponse { header: Some(self.headers.header(revision)), token })
    }
}
