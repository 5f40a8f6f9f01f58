//! Whether a member has the same state as the others.

use etcd_membership::MemberId;

use super::Raft;
use crate::Agreement;

impl<R: Send + 'static> Raft<R> {
    /// Compares the [checksum](crate::StateMachine::checksum) of all that this member has applied with those of the
    /// voters. The member also does that by itself, twice in an election timeout while it applies entries.
    pub async fn compare_checksums(&self) -> Agreement {
        let index = self.shared.applied.borrow().index;
        self.shared.comparisons.covering(index).await
    }

    /// The result of the last comparison.
    pub fn agreement(&self) -> Agreement {
        self.shared.comparisons.latest().agreement
    }

    /// Whether this member's state came with a snapshot, and has not been confirmed since. It then agrees with its
    /// original, but says nothing about which state is right.
    pub fn has_copied_state(&self) -> bool {
        self.shared.comparisons.latest().is_copy
    }

    /// Whether this member has just refused another one, since its data have the same ids but another past.
    pub fn has_other_history(&self, member: MemberId) -> bool {
        let peers = &self.shared.peers;
        peers.gate().has_other_history(member, peers.timing().max_wait())
    }

    /// Whether this member must not serve its state, since no majority can have it. Takes no lock.
    pub fn is_disputed(&self) -> bool {
        self.shared.peers.gate().is_disputed()
    }
}
