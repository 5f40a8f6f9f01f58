//! Whether a member has the same state as the others.

use etcd_membership::MemberId;

use super::{Raft, RaftInternals};
use crate::Agreement;
use crate::state_machine::checksum::Checksum;

impl<R: Send + 'static> Raft<R> {
    /// The result of the last comparison.
    pub fn agreement(&self) -> Agreement {
        self.shared.comparisons.latest().agreement
    }

    /// Whether this member's state is known to differ from its leader's, and no majority has confirmed it. It should then
    /// serve no reads, so that all clients read one state. Takes no lock while no difference is known.
    pub fn differs_from_leader(&self) -> bool {
        let differs = |it: MemberId| self.shared.comparisons.differing.lock().contains(&it.0);
        self.shared.peers.gate().has_difference() && self.internals().leader().is_some_and(differs)
    }

    /// Whether this member must not serve its state, since no majority can have it. Takes no lock.
    pub fn is_disputed(&self) -> bool {
        self.shared.peers.gate().is_disputed()
    }
}

impl<R: Send + 'static> RaftInternals<R> {
    /// Compares the [checksum](crate::StateMachine::checksum) of all that this member has applied with those of the
    /// voters. The member also does that by itself, twice in an election timeout while it applies entries.
    pub async fn compare_checksums(&self) -> Agreement {
        let index = self.shared.applied.borrow().index;
        self.shared.comparisons.covering(index).await
    }

    /// The checksum of all that this member has applied, for [`RaftInternals::differs_from`] of another one. `None` while the
    /// member has not hashed its state.
    pub fn checksum(&self) -> Option<Vec<u8>> {
        Some(self.shared.checksum.as_ref()?.up_to(u64::MAX)?.to_bytes().into())
    }

    /// Whether the result of another member's [`RaftInternals::checksum`] proves that it had another state than this one. It can
    /// if the two began to differ before the start of their checksums, or if this member has applied its entry lately.
    pub fn differs_from(&self, checksum: &[u8]) -> bool {
        let both = self.shared.checksum.as_ref().zip(Checksum::from_bytes(checksum));
        both.is_some_and(|(own, other)| {
            own.up_to(other.index).is_some_and(|it| it.differs_from(other))
        })
    }

    /// Whether this member's state came with a snapshot, and has not been confirmed since. It then agrees with its
    /// original, but says nothing about which state is right.
    pub fn has_copied_state(&self) -> bool {
        self.shared.comparisons.latest().is_from_snapshot
    }

    /// Whether this member has just refused another one, since its data have the same ids but another past.
    pub fn has_other_history(&self, member: MemberId) -> bool {
        let peers = &self.shared.peers;
        peers.gate().has_other_history(member, peers.timing().max_wait())
    }

    /// Whether this member keeps refusing a process that has the id of `member`, since another one has answered as it.
    pub fn refuses_copy_of(&self, member: MemberId) -> bool {
        let (peers, timing) = (&self.shared.peers, self.shared.peers.timing());
        peers.gate().incarnations().refuses(member, timing.election_timeout, timing.max_wait())
    }

    /// Whether `member` is connected, but this one cannot dial it, or has not done so since its peer URLs have changed.
    pub fn doubts_peer_urls_of(&self, member: MemberId) -> bool {
        let (peers, limit) = (&self.shared.peers, self.shared.peers.timing().leader_timeout());
        peers.peer(member.0).connected_since.is_some_and(|since| since.elapsed() > limit)
            && (peers.disconnected_for(member.0) > limit || !peers.has_answered(member.0))
    }

    /// Whether another process answers as this member at its peer URLs. Nobody refuses the copy of a lone member, so it
    /// must ask by itself.
    pub async fn finds_original(&self) -> bool {
        let (peers, member) = (&self.shared.peers, self.shared.member);
        peers.probe(member).await.is_some_and(|found| found != peers.gate().incarnations().own)
    }
}
