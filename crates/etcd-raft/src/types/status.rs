//! A member's view of the consensus.

use etcd_membership::MemberId;

use crate::Position;

/// A member's view of the consensus.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Status {
    /// This member.
    pub member: MemberId,
    /// The leader, if this member knows one.
    pub leader: Option<MemberId>,
    /// The current term.
    pub term: u64,
    /// The last index of this member's own log that is known to be committed.
    pub committed: u64,
    /// The last entry that this member has applied.
    pub applied: Position,
    /// Whether this member is a learner.
    pub is_learner: bool,
}

impl Status {
    /// Whether this member leads, as far as it knows. Another leader may be elected already.
    pub fn is_leader(&self) -> bool {
        self.leader == Some(self.member)
    }
}
