//! The requests that a client sends to a member, independent of the protocol.

use std::time::Duration;

/// How long a member that has a leader may take. A client that can fail over gains nothing by
/// waiting longer than the member's own renewal timeout.
pub(crate) const REQUEST_TIMEOUT: Duration = Duration::from_millis(1500);

/// Why a request failed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Failure {
    /// The client's deadline passed.
    Timeout,
    /// The server says that the lease is gone.
    NoLease,
    /// The waiter's key was deleted, though its lease may be alive. An earlier call of the same
    /// client, delayed by a partition, adopted the key and then deleted it because that call was
    /// canceled.
    NoKey,
    /// The member does not serve, or the connection broke.
    Other(String),
}

/// The concurrency primitive that a client contends for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Primitive {
    Lock,
    Election,
}

/// An acquired lock or a won election.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Ownership {
    pub(crate) primitive: Primitive,
    pub(crate) queue: String,
    pub(crate) key: String,
    pub(crate) lease: i64,
    /// A revision at which the key existed.
    pub(crate) revision: i64,
}

/// A connection to one member.
pub(crate) trait Connection: Send + Sync + Sized + 'static {
    /// Creates a connection that is established on first use.
    fn connect_lazy(url: &str) -> Self;

    /// Grants a lease and returns its id.
    fn grant(&self, ttl_seconds: i64) -> impl Future<Output = Result<i64, Failure>> + Send;

    /// Renews a lease and returns its TTL, or zero if the lease is gone.
    fn renew(&self, lease: i64) -> impl Future<Output = Result<i64, Failure>> + Send;

    fn revoke(&self, lease: i64) -> impl Future<Output = Result<(), Failure>> + Send;

    /// Puts a key and returns the revision.
    fn put(&self, key: &str, lease: i64) -> impl Future<Output = Result<i64, Failure>> + Send;

    /// Locks or campaigns, waiting for at most `timeout`.
    fn acquire(
        &self,
        primitive: Primitive,
        queue: &str,
        lease: i64,
        timeout: Duration,
    ) -> impl Future<Output = Result<Ownership, Failure>> + Send;

    /// Unlocks or resigns.
    fn release(&self, ownership: &Ownership) -> impl Future<Output = Result<(), Failure>> + Send;
}

/// Classifies an error message of the server.
pub(crate) fn failure(message: &str) -> Failure {
    match message {
        "etcdserver: requested lease not found" => Failure::NoLease,
        "mutex: session is expired" => Failure::NoKey,
        _ => Failure::Other(message.to_owned()),
    }
}
