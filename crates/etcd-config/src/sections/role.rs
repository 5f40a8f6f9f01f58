//! Section Role: flags that etcd does not have.

use serde::{Deserialize, Serialize};

use crate::flag::Flag;
use crate::flag::kind::Kind;

/// The part that a member takes in its cluster.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub struct Role {
    /// Leadership moves to the healthy voter with the highest priority.
    pub leader_priority: u32,
    /// Whether it serves all requests while it is a learner.
    pub read_replica: bool,
}

pub(crate) const FLAGS: &[Flag] = &[
    Flag::new(
        "leader-priority",
        Kind::Uint32,
        "1",
        "Leadership moves to the healthy voter with the highest; with 0 it leads only to hand over.",
    ),
    Flag::new(
        "read-replica",
        Kind::Bool,
        "false",
        "While this member is a learner, it serves all requests, as a follower does.",
    ),
];
