//! Authentication of clients by tokens, certificates and passwords.

use std::num::NonZero;
use std::pin::pin;
use std::sync::Arc;
use std::thread::available_parallelism;
use std::time::Duration;

use bytes::Bytes;
use etcd_apply::Reply;
use etcd_auth::{Auth, Identity, TokenKind, password};
use etcd_raft::{RaftInternals, ReadError};
use tokio::sync::Semaphore;
use tokio::time::{Instant, MissedTickBehavior, interval, timeout};

use crate::Error;

/// How often expired simple tokens are removed (etcd: 1 s).
const REAP_INTERVAL: Duration = Duration::from_secs(1);

/// The time limit of one read index while a member catches up.
const READ_INDEX_TIMEOUT: Duration = Duration::from_secs(60);

/// The options of authentication.
#[derive(Debug)]
pub struct AuthenticationOptions {
    /// The kind of tokens that are issued and accepted (`--auth-token`).
    pub tokens: TokenKind,
    /// The cost of hashing a password, 4 to 31 (`--bcrypt-cost`).
    pub bcrypt_cost: u32,
    /// Whether a client without a token is the user that its certificate names
    /// (`--client-cert-auth`).
    pub by_certificate: bool,
}

/// Authenticates clients. Clones share its state.
#[derive(Debug, Clone)]
pub struct Authentication {
    shared: Arc<Shared>,
    pub(crate) records_authors: bool,
}

#[derive(Debug)]
struct Shared {
    options: AuthenticationOptions,
    /// Limits how many passwords are hashed at the same time.
    hashing: Arc<Semaphore>,
    /// The same for tokens. In a shared queue, the first login of a burst would wait for the passwords of all others.
    signing: Arc<Semaphore>,
}

impl Authentication {
    /// Hashes at most one password for each processor at a time, so that many logins do not starve
    /// other requests.
    pub fn new(options: AuthenticationOptions) -> Authentication {
        let threads = available_parallelism().map_or(1, NonZero::get);
        let limit = || Arc::new(Semaphore::new(threads));
        let shared = Shared { options, hashing: limit(), signing: limit() };
        Authentication { shared: Arc::new(shared), records_authors: true }
    }

    /// Sets whether the writes of this member's clients name their authors, as they do by default.
    #[must_use]
    pub fn with_authors(self, records_authors: bool) -> Authentication {
        Authentication { records_authors, ..self }
    }

    /// Whether clients may have simple tokens, which a member knows only if it has seen their login.
    pub fn issues_simple_tokens(&self, auth: &Auth) -> bool {
        matches!(self.tokens(), TokenKind::Simple) && auth.store().allows_logins()
    }

    pub(crate) fn tokens(&self) -> &TokenKind {
        &self.shared.options.tokens
    }

    pub(crate) fn by_certificate(&self) -> bool {
        self.shared.options.by_certificate
    }

    /// Hashes a new password.
    pub(crate) async fn hash(&self, password: String) -> Result<String, Error> {
        let cost = self.shared.options.bcrypt_cost;
        run_limited(&self.shared.hashing, move || password::hash(&password, cost))
            .await?
            .map_err(Error::from)
    }

    /// Whether a password matches a hash.
    pub(crate) async fn verify(&self, password: String, hash: Bytes) -> Result<bool, Error> {
        run_limited(&self.shared.hashing, move || password::verify(&password, &hash)).await
    }

    /// Whether [`Authentication::hash`] could have returned this hash for this password.
    pub(crate) async fn is_hash_of(&self, password: String, hash: Bytes) -> Result<bool, Error> {
        let has_own_cost = password::has_cost(&hash, self.shared.options.bcrypt_cost);
        Ok(has_own_cost && self.verify(password, hash).await?)
    }

    /// Signs a JWT.
    pub(crate) async fn sign(&self, identity: Identity) -> Result<String, Error> {
        let this = self.clone();
        let sign = move || match this.tokens() {
            TokenKind::Jwt(jwt) => Ok(jwt.sign(&identity)?),
            TokenKind::None | TokenKind::Simple => Err(Error::AuthFailed),
        };
        run_limited(&self.shared.signing, sign).await?
    }
}

/// Runs long work on a blocking thread, once `limit` allows it. If the client leaves while it waits,
/// the work does not run.
async fn run_limited<T: Send + 'static>(
    limit: &Arc<Semaphore>,
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, Error> {
    let permit = Arc::clone(limit).acquire_owned().await.expect("the semaphore is never closed");
    let work = tokio::task::spawn_blocking(move || {
        let _permit = permit;
        work()
    });
    // The work does not panic, so an error means that the runtime shuts down.
    work.await.map_err(|_| Error::Stopped)
}

/// Rejects simple tokens while this member may have missed their expiry: after it had no leader for
/// longer than an unused token lives, and until it has caught up. Runs until the member stops.
pub async fn keep_tokens_fresh(auth: Auth, raft: RaftInternals<Reply>) {
    loop {
        raft.leader_lost().await;
        let mut caught_up = pin!(caught_up(&raft));
        if timeout(auth.tokens().ttl(), &mut caught_up).await.is_err() {
            auth.tokens().fall_behind();
            caught_up.await;
            auth.tokens().catch_up();
        }
    }
}

/// Waits until this member has applied all committed entries. Never completes once the member
/// stops.
async fn caught_up(raft: &RaftInternals<Reply>) {
    while let Err(error) = raft.wait_for_read_index(Instant::now() + READ_INDEX_TIMEOUT).await {
        if error == ReadError::Stopped {
            std::future::pending::<()>().await;
        }
    }
}

/// Removes expired simple tokens. Runs until it is dropped.
pub async fn reap_tokens(auth: Auth) {
    let mut rounds = interval(REAP_INTERVAL);
    rounds.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        rounds.tick().await;
        auth.tokens().reap();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The paused clock advances only while no blocking work runs, so a timeout means that the work was queued.
    #[tokio::test(start_paused = true)]
    async fn each_processor_checks_one_password_and_no_token_waits_for_them() {
        let (tokens, bcrypt_cost, by_certificate) = (TokenKind::None, 4, false);
        let options = AuthenticationOptions { tokens, bcrypt_cost, by_certificate };
        let authentication = Authentication::new(options);
        let patience = Duration::from_secs(1);
        let verify = || timeout(patience, authentication.verify(String::new(), Bytes::new()));
        let mut busy = Vec::new();
        for _ in 0..available_parallelism().expect("a number").get() {
            assert!(verify().await.is_ok(), "only {} at once", busy.len());
            busy.push(authentication.shared.hashing.acquire().await);
        }
        assert!(verify().await.is_err());
        assert!(timeout(patience, authentication.sign(Identity::default())).await.is_ok());
    }
}
