//! Checks whether a client may watch a range, and whether it still may after users or roles have
//! changed.

use std::time::Duration;

use bytes::Bytes;
use etcd_apply::Views;
use etcd_auth::{Identity, Refusal, Right, Store};
use etcd_grpc::deadline::Deadline;
use etcd_mvcc::KeyRange;
use futures_util::future::{BoxFuture, OptionFuture};
use futures_util::stream::{FuturesUnordered, StreamExt as _};
use tonic::Status;

use crate::audit::audited_call::Written;
use crate::authorization::authorizer::Authorizer;
use crate::call::caller::Caller;
use crate::{Error, Limits};

/// Why a watcher is not created, or cannot continue.
pub(crate) enum Rejection {
    /// The reason with which the watcher is canceled.
    Watcher(String),
    /// The status that ends the whole call. Clients give up a canceled watcher, but resume after this.
    Call(Status),
}

/// The reason has Go's format of a status. Most errors are reported as `PermissionDenied`, as in etcd.
impl From<Error> for Rejection {
    fn from(error: Error) -> Rejection {
        let (code, error) = match error {
            Error::KeyspaceClosed | Error::KeyspaceChanged => return Rejection::Call(error.into()),
            Error::InvalidAuthToken => ("Unauthenticated", error),
            Error::AuthOldRevision | Error::UserEmpty => ("InvalidArgument", error),
            _ => ("PermissionDenied", Error::PermissionDenied),
        };
        Rejection::Watcher(format!("rpc error: code = {code} desc = {error}"))
    }
}

/// The rights of a watch stream's client.
pub(crate) struct WatchPermit {
    /// The number of [revocations](etcd_auth::Auth::revocations) when all watchers were checked.
    revocations: u64,
    /// Completes at the next one. `FuturesUnordered` polls it only after a wake-up, which avoids
    /// a lock that all streams share.
    next_change: FuturesUnordered<BoxFuture<'static, ()>>,
    /// The client's identity when it was last authenticated.
    identity: Identity,
    /// The hash of its user's password at that time; `None` unless the client has logged in with that password.
    password_hash: Option<Bytes>,
    request_timeout: Duration,
    /// Waits for the audit lines of all checks so far.
    unlogged: Option<Written>,
}

impl WatchPermit {
    /// The permit of a stream without watchers.
    pub(crate) fn new(authorizer: &Authorizer, limits: &Limits) -> WatchPermit {
        let identity = Identity::anonymous();
        WatchPermit {
            revocations: authorizer.auth().revocations(),
            next_change: FuturesUnordered::new(),
            identity,
            password_hash: None,
            request_timeout: limits.request_timeout,
            unlogged: None,
        }
    }

    /// Whether a right may have been lost since the watchers were checked.
    pub(crate) fn is_outdated(&self, authorizer: &Authorizer) -> bool {
        self.revocations != authorizer.auth().revocations()
    }

    /// Completes when the permit is outdated.
    pub(crate) async fn outdated(&mut self, authorizer: &Authorizer) {
        while !self.is_outdated(authorizer) {
            if self.next_change.is_empty() {
                let (auth, revocations) = (authorizer.auth().clone(), self.revocations);
                self.next_change
                    .push(Box::pin(async move { auth.revoked_since(revocations).await }));
            }
            self.next_change.next().await;
        }
    }

    /// Marks the watchers as checked against the current users and roles. The caller must check
    /// them next.
    pub(crate) fn mark_checked(&mut self, authorizer: &Authorizer) {
        self.revocations = authorizer.auth().revocations();
    }

    /// Whether the password with which the client has logged in was replaced. It may have leaked.
    pub(crate) fn is_password_replaced(&self, authorizer: &Authorizer) -> bool {
        let store = authorizer.auth().newest();
        let hashes = self.password_hash.as_ref().zip(store.password_hash(&self.identity.user));
        store.is_enabled() && hashes.is_some_and(|(used, current)| used != current)
    }

    /// Whether a check has queued an audit line since [`WatchPermit::logged`].
    pub(crate) fn is_unlogged(&self) -> bool {
        self.unlogged.is_some()
    }

    /// Waits for the audit lines of all checks so far.
    pub(crate) async fn logged(&mut self) {
        OptionFuture::from(self.unlogged.take()).await;
    }

    /// The floor of the client's keyspace, once a watcher is authorized.
    pub(crate) fn floor(&self, authorizer: &Authorizer) -> i64 {
        authorizer.floor(&self.identity)
    }

    /// Whether the client's keyspace was created at this revision.
    pub(crate) fn is_create_revision(&self, authorizer: &Authorizer, revision: i64) -> bool {
        authorizer.is_create_revision(&self.identity, revision)
    }

    /// Authenticates the client, and checks whether it may watch a range. No response may be sent before the check is
    /// [logged](WatchPermit::logged).
    pub(crate) async fn authorize(
        &mut self,
        authorizer: &Authorizer,
        caller: &Caller,
        key: &[u8],
        range_end: &[u8],
    ) -> Result<(), Rejection> {
        let deadline = Deadline::of(caller.metadata(), self.request_timeout);
        let mut password_hash = None;
        let check = |views: &Views, identity: &Identity| {
            // It is read first, so that the check refuses an identity that is older than this hash.
            password_hash = views.auth.store().password_hash(&identity.user).cloned();
            views.check_range(identity, key, range_end)?;
            Ok(caller.scope().map_or(Ok(()), |scope| scope.check_epoch(&views.auth.store()))?)
        };
        let permitted = authorizer.permit(caller, deadline, check).await;
        let mut written = None;
        caller.audit(|call| written = call.log_watcher(key, range_end, permitted.as_ref().err()));
        self.unlogged = written.or(self.unlogged.take());
        self.identity = permitted?;
        self.password_hash = password_hash.filter(|_| caller.token().is_some());
        Ok(())
    }

    /// Checks whether a watcher of a range may continue. A user that still has the right is not
    /// authenticated again, since its token may have expired, or may be older than the change.
    ///
    /// # Errors
    /// As for a new watcher.
    pub(crate) async fn reauthorize(
        &mut self,
        authorizer: &Authorizer,
        caller: &Caller,
        range: &KeyRange,
    ) -> Result<(), Rejection> {
        let (key, range_end) = match range {
            KeyRange::One(key) => (&key[..], &b""[..]),
            KeyRange::From(key) => (&key[..], &b"\0"[..]),
            KeyRange::Span(key, range_end) => (&key[..], &range_end[..]),
        };
        let store = authorizer.auth().newest();
        // This comes first, since a change of the keyspace also makes a JWT old.
        if let Err(refusal @ (Refusal::KeyspaceClosed | Refusal::KeyspaceChanged)) =
            caller.check_keyspace(&store, &self.identity)
        {
            return Err(Error::from(refusal).into());
        }
        if self.covers(&store, key, range_end) {
            return Ok(());
        }
        self.authorize(authorizer, caller, key, range_end).await?;
        // `authorize` checks the current store, and a newer one may have come since.
        match self.covers(&authorizer.auth().newest(), key, range_end) {
            true => Ok(()),
            false => Err(Error::PermissionDenied.into()),
        }
    }

    fn covers(&self, store: &Store, key: &[u8], range_end: &[u8]) -> bool {
        let now = Identity { revision: store.revision(), ..self.identity.clone() };
        !store.is_enabled() || store.check_keys(&now, Right::Read, key, range_end).is_ok()
    }
}
