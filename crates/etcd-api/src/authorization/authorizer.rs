//! Authorization: identifies the user of a request, and checks its permissions.

use bytes::Bytes;
use etcd_apply::{Refusal, Reply, Views};
use etcd_auth::{Identity, NO_FLOOR, Right, SimpleTokens, Store, TokenKind};
use etcd_grpc::deadline::Deadline;
use etcd_raft::{RaftInternals, ReadError};

use crate::authorization::auth_log;
use crate::call::caller::Caller;
use crate::call::read_index::make_linearizable;
use crate::{Authentication, Error};

/// How often a request is tried while users and roles keep changing. Each further attempt follows a further change.
/// A write at a follower can lose dozens of times against a series of changes at the leader. Its deadline limits it too.
pub(crate) const MAX_ATTEMPTS: usize = 1000;

/// Whether a request was refused, without any effect, because users or roles have changed since its caller was identified.
pub(crate) fn is_old_revision(refusal: &Refusal) -> bool {
    matches!(refusal, Refusal::Auth(etcd_auth::Refusal::OldRevision))
}

/// Whether a read or a watcher names a revision that the floor of its keyspace has compacted.
pub(crate) fn is_below_floor(revision: i64, floor: i64) -> bool {
    (1..floor).contains(&revision)
}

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
        let token = caller.token();
        let mut identity = self.authenticate(caller, deadline).await.inspect_err(|error| {
            auth_log::refused_token(caller, token.unwrap_or_default(), error);
        })?;
        if token.is_some() {
            caller.count_for(&identity.user);
        }
        if !identity.is_anonymous() {
            caller.audit(|call| call.note_user(&identity.user));
        }
        // Not the user's keyspace now: the checks must find out if the request was translated for another one.
        if let Some(scope) = caller.scope() {
            identity.keyspace.clone_from(&scope.prefix);
        }
        Ok(identity)
    }

    /// The user of a caller's token or certificate, without a keyspace. Nothing is logged or counted.
    pub(crate) async fn authenticate(
        &self,
        caller: &Caller,
        deadline: Deadline,
    ) -> Result<Identity, Error> {
        if let Some(token) = caller.token() {
            return match self.authentication.tokens() {
                TokenKind::None => Err(Error::InvalidAuthToken),
                // Boxed, because this future would enlarge that of every call, and most calls have
                // no simple token.
                TokenKind::Simple => Box::pin(self.identify_simple(token, deadline)).await,
                TokenKind::Jwt(jwt) => {
                    caller.verified_jwt().map_or_else(|| Ok(jwt.verify(token)?), Ok)
                }
            };
        }
        if self.authentication.by_certificate()
            && let Some(name) = caller.certificate_name()
        {
            let revision = self.views.auth.store().revision();
            return Ok(Identity { user: name.to_owned(), revision, keyspace: String::new() });
        }
        Ok(Identity::anonymous())
    }

    async fn identify_simple(&self, token: &str, deadline: Deadline) -> Result<Identity, Error> {
        let index = SimpleTokens::index(token).ok_or(Error::InvalidAuthToken)?;
        if self.views.applied().index < index {
            Box::pin(self.wait_for_token(index, deadline)).await?;
        }
        // The revision is read first. If the auth store changes between the two reads, the identity
        // is outdated and is rejected.
        let revision = self.views.auth.store().revision();
        let user = self.views.auth.tokens().user(token).ok_or(Error::InvalidAuthToken)?;
        Ok(Identity { user: user.as_ref().to_owned(), revision, keyspace: String::new() })
    }

    /// A client may use a token on this member before the command that issues it is applied here. So this waits for
    /// the index that the token names, but only until this member is up to date: a token from before a restore names
    /// an index that may never come, and its client must learn to log in again before its deadline.
    async fn wait_for_token(&self, index: u64, deadline: Deadline) -> Result<(), Error> {
        tokio::select! {
            applied = self.raft.applied(index, deadline.at) => applied.map_err(|error| match error {
                ReadError::Stopped => Error::Stopped,
                ReadError::TimedOut | ReadError::LeaderChanged => Error::InvalidAuthToken,
            }),
            Ok(()) = make_linearizable(&self.raft, deadline) => Ok(()),
        }
    }

    /// Checks whether a caller may do something, and returns its identity. Before the result of a
    /// read is returned to the caller, [`Authorizer::confirm_read`] has to be called.
    pub(crate) async fn permit(
        &self,
        caller: &Caller,
        deadline: Deadline,
        mut check: impl FnMut(&Views, &Identity) -> Result<(), Refusal>,
    ) -> Result<Identity, Error> {
        if !self.views.auth.is_enabled() {
            return Ok(Identity::anonymous());
        }
        let identity = self.identify(caller, deadline).await?;
        self.check_as(caller, &identity, |user| check(&self.views, user))?;
        Ok(identity)
    }

    /// Runs a check for a caller that was identified earlier. If users or roles have changed since, it identifies the
    /// caller again, and repeats the check.
    pub(crate) fn check_as<T>(
        &self,
        caller: &Caller,
        identity: &Identity,
        mut check: impl FnMut(&Identity) -> Result<T, Refusal>,
    ) -> Result<T, Error> {
        let mut result = check(identity);
        for _ in 1..MAX_ATTEMPTS {
            if !result.as_ref().is_err_and(is_old_revision) {
                break;
            }
            result = check(&self.identify_again(caller, identity, &self.views.auth.newest())?);
        }
        Ok(result?)
    }

    /// Whether a caller stays authenticated when users or roles change. A JWT does not, since nothing else revokes one.
    pub(crate) fn outlasts_changes(&self, caller: &Caller) -> bool {
        caller.token().is_none() || matches!(self.authentication.tokens(), TokenKind::Simple)
    }

    /// The identity of a caller in the newest `store`.
    fn identify_again(
        &self,
        caller: &Caller,
        earlier: &Identity,
        store: &Store,
    ) -> Result<Identity, Error> {
        if !self.outlasts_changes(caller) {
            return Err(Error::AuthOldRevision);
        }
        // While a snapshot is loaded, the tokens of a replaced password stay known until its store is published.
        let published = self.views.auth.store();
        let is_revoked = |token| {
            published.password_hash(&earlier.user) != store.password_hash(&earlier.user)
                || self.views.auth.tokens().user(token).is_none()
        };
        if store.is_enabled() && caller.token().is_some_and(is_revoked) {
            return Err(Error::InvalidAuthToken);
        }
        Ok(Identity { revision: store.revision(), ..earlier.clone() })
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

    /// Checks that a caller is authenticated, as any user. The identity has the user's keyspace, which may be closed.
    pub(crate) async fn permit_any_user(
        &self,
        caller: &Caller,
        deadline: Deadline,
    ) -> Result<Identity, Error> {
        let identity = self.permit(caller, deadline, Views::check_authenticated).await?;
        match self.check_keyspace(&identity) {
            Ok(()) | Err(Refusal::Auth(etcd_auth::Refusal::KeyspaceClosed)) => Ok(identity),
            Err(refusal) => Err(refusal.into()),
        }
    }

    /// Checks that a call was translated for the keyspace of its user, and that this is open. A check of keys includes it.
    pub(crate) fn check_keyspace(&self, identity: &Identity) -> Result<(), Refusal> {
        if identity.keyspace.is_empty() && !self.views.auth.has_keyspaces() {
            return Ok(());
        }
        Ok(self.views.auth.store().check_keyspace(identity)?)
    }

    /// The compact revision of a permitted caller's keyspace.
    pub(crate) fn floor(&self, identity: &Identity) -> i64 {
        if identity.keyspace.is_empty() {
            NO_FLOOR
        } else {
            self.views.auth.store().floor(identity)
        }
    }

    /// Whether a permitted caller's keyspace was created at this revision.
    pub(crate) fn is_create_revision(&self, identity: &Identity, revision: i64) -> bool {
        let store = self.views.auth.store();
        store.keyspace(&identity.keyspace).is_some_and(|it| it.create_revision == revision)
    }

    /// Checks that a permitted caller's keyspace has not compacted a revision.
    pub(crate) fn check_floor(&self, identity: &Identity, revision: i64) -> Result<(), Error> {
        if is_below_floor(revision, self.floor(identity)) { Err(Error::Compacted) } else { Ok(()) }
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

    /// Checks that a caller may get what was read from these keys and range ends since it was permitted. If users or
    /// roles have changed meanwhile, it must still be allowed to read them.
    pub(crate) fn confirm_read<'k>(
        &self,
        caller: &Caller,
        identity: &Identity,
        ranges: impl IntoIterator<Item = (&'k Bytes, &'k Bytes)>,
    ) -> Result<(), Error> {
        match self.views.check_unchanged(identity) {
            Err(refusal) if is_old_revision(&refusal) => {}
            // A whole restore may have passed without a change of users, and the read may have seen a part of it.
            Ok(()) if caller.scope().is_some() => {
                return Ok(caller.check_keyspace(&self.views.auth.newest(), identity)?);
            }
            result => return Ok(result?),
        }
        let store = self.views.auth.newest();
        let user = self.identify_again(caller, identity, &store)?;
        caller.check_keyspace(&store, &user)?;
        let check = |(key, end): (&Bytes, &Bytes)| store.check_keys(&user, Right::Read, key, end);
        Ok(ranges.into_iter().try_for_each(check)?)
    }

    /// The users and roles.
    pub(crate) fn auth(&self) -> &etcd_auth::Auth {
        &self.views.auth
    }
}
