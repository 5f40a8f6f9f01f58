//! The kinds of clients that a run may have beside the usual ones.

/// Further clients. Every run has those that write, read, watch, compact, renew leases and lock.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub enum ClientKind {
    /// They read and watch from old revisions, and one stops reading for seconds.
    Replays,
    /// It writes many short-lived keys, and some large values.
    Churn,
    /// Compactions come at any time and distance, and the hashes of the members are compared.
    Compactions,
    /// They revoke leases and grant their ids again, also while the leases expire.
    LeaseIds,
    /// Users read, write and watch while they lose their permissions. It turns authentication on.
    Users,
    /// Two tenants use equal keys in their keyspaces. It turns authentication on.
    Tenants,
}
