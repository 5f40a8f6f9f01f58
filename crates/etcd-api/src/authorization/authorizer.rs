//! Authorization: identifies the user of a request, and checks its permissions.

use etcd_apply::{Refusal, Reply, Views};
use etcd_auth::{Identity, SimpleTokens, TokenKind};
use etcd_grpc::deadline::Deadline;
use etcd_raft::{RaftInternals, ReadError};

use crate::authorization::auth_log;
use crate::call::caller::Caller;
use crate::call::read_index::make_linearizable;
use crate::{Authentication, Error};

/// Identifies callers, and checks their permissions.
pub(crate) struct Authorizer {
    pub(crate) raft: RaftInternals<Reply>,
    pub(crate) views: Views,
    pub(crate) authentication: Authentication,
    pub(crate) clients_need_certificates: bool,
}

impl Authorizer {
    /// The user that a caller has authenticated as. It is nobody without a token or certificate,
    /// and while authentication is disabled.
    ///
    /// # Errors
    /// The token is invalid. A certificate does not make up for that.
    pub(crate) async fn identify(
        &self,
        caller: &Caller,
        deadline: Deadline,
    ) -> Result<Identity, Error> {
        if !self.views.auth.is_enabled() {
            return Ok(Identity::anonymous());
        }
        if let Some(token) = caller.token() {
            let identity = match self.authentication.tokens() {
                TokenKind::None => Err(Error::InvalidAuthToken),
                // Boxed, because this future would enlarge that of every call, and most calls have
                // no simple token.
                TokenKind::Simple => Box::pin(self.identify_simple(token, deadline)).await,
                TokenKind::Jwt(jwt) => jwt.verify(token).map_err(Error::from),
            };
            let identity = identity.inspect(|it| {
                caller.count_for(&it.user);
                caller.audit(|call| call.note_user(&it.user));
            });
            return identity.inspect_err(|error| auth_log::refused_token(caller, token, error));
        }
        if self.authentication.by_certificate()
            && let Some(name) = caller.certificate_name()
        {
            let revision = self.views.auth.store().revision();
            caller.audit(|call| call.note_user(name));
            return Ok(Identity { user: name.to_owned(), revision });
        }
        Ok(Identity::anonymous())
    }

    /// A client may use a token on this member before the command that issues it is applied here.
    /// So this waits for the index that the token names.
    async fn identify_simple(&self, token: &str, deadline: Deadline) -> Result<Identity, Error> {
        let index = SimpleTokens::index(token).ok_or(Error::InvalidAuthToken)?;
        if self.views.applied().index < index {
            self.raft.applied(index, deadline.at).await.map_err(|error| match error {
                ReadError::Stopped => Error::Stopped,
                ReadError::TimedOut | ReadError::LeaderChanged => Error::InvalidAuthToken,
            })?;
        }
        // The revision is read first. If the auth store changes between the two reads, the identity
        // is outdated and is rejected.
        let revision = self.views.auth.store().revision();
        let user = self.views.auth.tokens().user(token).ok_or(Error::InvalidAuthToken)?;
        Ok(Identity { user: user.as_ref().to_owned(), revision })
    }

    /// Checks whether a caller may do something, and returns its identity. Before the result of a
    /// read is returned to the caller, [`Authorizer::check_unchanged`] has to be called.
    pub(crate) async fn permit(
        &self,
        caller: &Caller,
        deadline: Deadline,
        check: impl FnOnce(&Views, &Identity) -> Result<(), Refusal>,
    ) -> Result<Identity, Error> {
        if !self.views.auth.is_enabled() {
            return Ok(Identity::anonymous());
        }
        let identity = self.identify(caller, deadline).await?;
        check(&self.views, &identity)?;
        Ok(identity)
    }

    /// Like [`Authorizer::permit`], for reading a range.
    pub(crate) async fn permit_read(
        &self,
        caller: &Caller,
        deadline: Deadline,
        key: &[u8],
        range_end: &[u8],
    ) -> Result<Identity, Error> {
        self.permit(caller, deadline, |views, user| views.check_range(user, key, range_end)).await
    }

    /// Checks whether a caller is an administrator.
    pub(crate) async fn permit_admin(
        &self,
        caller: &Caller,
        deadline: Deadline,
    ) -> Result<(), Error> {
        self.permit(caller, deadline, Views::check_admin).await.map(drop)
    }

    /// Checks that a caller is authenticated, as any user.
    pub(crate) async fn permit_any_user(
        &self,
        caller: &Caller,
        deadline: Deadline,
    ) -> Result<Identity, Error> {
        self.permit(caller, deadline, Views::check_authenticated).await
    }

    /// Whether a caller may see the names and addresses of other users, and the keys and prefixes on debug and
    /// metrics pages. Root may. Without authentication, a caller needs the certificate that clients need.
    pub(crate) fn may_see_names(&self, caller: &Caller, identity: &Identity) -> bool {
        if self.views.auth.is_enabled() {
            return self.views.check_admin(identity).is_ok();
        }
        !self.clients_need_certificates || caller.has_certificate()
    }

    /// Refuses a write without a user while authentication is enabled, so that it costs no member a log entry.
    pub(crate) async fn refuse_anonymous_write(&self, deadline: Deadline) -> Result<(), Error> {
        // This member may not have applied yet that authentication is disabled.
        make_linearizable(&self.raft, deadline).await?;
        // The error of an alarm comes first, as in etcd, and the applier knows which.
        let has_alarm = self.views.cluster().alarms.iter().next().is_some();
        if self.views.auth.is_enabled() && !has_alarm { Err(Error::UserEmpty) } else { Ok(()) }
    }

    /// Checks that users and roles have not changed since an identity was checked.
    pub(crate) fn check_unchanged(&self, identity: &Identity) -> Result<(), Error> {
        Ok(self.views.check_unchanged(identity)?)
    }

    /// The users and roles.
    pub(crate) fn auth(&self) -> &etcd_auth::Auth {
        &self.views.auth
    }
}
