//! The options for membership changes.

use etcd_transport::Dialer;

/// The options for membership changes.
#[derive(Clone)]
pub struct Reconfiguration {
    /// Connects to the leader, which promotes learners.
    pub dialer: Dialer,
    /// The checks before a change.
    pub strictness: Strictness,
}

/// Whether changes that endanger the quorum are rejected (`--strict-reconfig-check`).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Strictness {
    /// Such changes are rejected.
    Strict,
    /// Such changes are allowed.
    Lax,
}
