//! The proposals of this member that are not in flight.

use std::collections::VecDeque;

use etcd_proto::raftpb::Proposal;

/// The most proposals that wait for a leader. More are refused.
const PROPOSALS_MAX: usize = 16 << 10;
/// The most bytes of their commands.
const BYTES_MAX: usize = 256 << 20;
/// A queue with more bytes is long: it takes several round trips to commit.
const LONG_QUEUE_BYTES: usize = 2 << 20;
/// A command below this size may overtake larger ones in a long queue.
const SMALL_COMMAND_BYTES: usize = 4 << 10;
/// Small commands add about this many bytes to a batch.
const OVERTAKING_BYTES: usize = 64 << 10;

/// Proposals in the order of their arrival.
#[derive(Default)]
pub(crate) struct ProposalQueue {
    proposals: VecDeque<Proposal>,
    /// Invariant: the bytes of the commands in `proposals`.
    bytes: usize,
}

impl ProposalQueue {
    pub(crate) fn len(&self) -> usize {
        self.proposals.len()
    }

    /// Whether no more proposals may wait for a leader.
    pub(crate) fn is_full(&self) -> bool {
        self.proposals.len() >= PROPOSALS_MAX || self.bytes >= BYTES_MAX
    }

    /// Whether small commands overtake larger ones.
    pub(crate) fn is_long(&self) -> bool {
        self.bytes > LONG_QUEUE_BYTES
    }

    pub(crate) fn push(&mut self, proposal: Proposal) {
        self.bytes += proposal.command.len();
        self.proposals.push_back(proposal);
    }

    /// Puts proposals back to the front, from where they were taken.
    pub(crate) fn put_back(&mut self, proposals: Vec<Proposal>) {
        for proposal in proposals.into_iter().rev() {
            self.bytes += proposal.command.len();
            self.proposals.push_front(proposal);
        }
    }

    /// Takes up to `count` proposals from the front, whose commands fit into `bytes`, but at least one.
    pub(crate) fn take(&mut self, count: usize, bytes: usize) -> Vec<Proposal> {
        let mut taken = Vec::new();
        let mut taken_bytes = 0;
        while taken.len() < count
            && let Some(next) = self.proposals.front()
            && (taken.is_empty() || taken_bytes + next.command.len() <= bytes)
        {
            taken_bytes += next.command.len();
            taken.extend(self.proposals.pop_front());
        }
        self.bytes -= taken_bytes;
        taken
    }

    /// Takes up to `count` small commands that may overtake others, if the queue is long.
    pub(crate) fn take_small(
        &mut self,
        count: usize,
        may_overtake: impl Fn(&[u8]) -> bool,
    ) -> Vec<Proposal> {
        let (mut taken, mut taken_bytes, mut at) = (Vec::new(), 0, 0);
        while self.is_long()
            && taken.len() < count
            && taken_bytes < OVERTAKING_BYTES
            && let Some(next) = self.proposals.get(at)
        {
            if next.command.len() < SMALL_COMMAND_BYTES && may_overtake(&next.command) {
                taken_bytes += next.command.len();
                taken.extend(self.proposals.remove(at));
            } else {
                at += 1;
            }
        }
        self.bytes -= taken_bytes;
        taken
    }

    /// Takes all proposals for which `is_wanted` holds.
    pub(crate) fn extract(&mut self, is_wanted: impl FnMut(&Proposal) -> bool) -> Vec<Proposal> {
        let (taken, others): (Vec<_>, Vec<_>) = self.proposals.drain(..).partition(is_wanted);
        self.bytes -= taken.iter().map(|proposal| proposal.command.len()).sum::<usize>();
        self.proposals = others.into();
        taken
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;

    fn proposal(id: u64, length: usize) -> Proposal {
        Proposal { id, command: Bytes::from(vec![0; length]) }
    }

    fn ids(proposals: &[Proposal]) -> Vec<u64> {
        proposals.iter().map(|proposal| proposal.id).collect()
    }

    #[test]
    fn proposals_leave_in_order_and_as_many_as_fit() {
        let mut queue = ProposalQueue::default();
        for (id, length) in [(1, 5), (2, 3), (3, 3), (4, 0), (5, 0)] {
            queue.push(proposal(id, length));
        }
        let first = queue.take(9, 4);
        assert_eq!(ids(&first), [1], "at least one");
        assert_eq!(ids(&queue.take(9, 5)), [2]);
        queue.put_back(first);
        assert_eq!(ids(&queue.extract(|proposal| proposal.id == 3)), [3]);
        assert_eq!(ids(&queue.take(2, 9)), [1, 4]);
        assert_eq!((queue.len(), queue.bytes), (1, 0));
    }

    #[test]
    fn some_small_commands_overtake_a_long_queue_in_their_order() {
        let mut queue = ProposalQueue::default();
        (0..4).for_each(|id| queue.push(proposal(id, 1 << 20)));
        (100..200).for_each(|id| queue.push(proposal(id, 2 << 10)));
        assert!(queue.take_small(99, |_| false).is_empty());
        assert_eq!(ids(&queue.take_small(2, |_| true)), [100, 101]);
        assert_eq!(ids(&queue.take_small(99, |_| true)), Vec::from_iter(102..134));
        assert_eq!(ids(&queue.take(99, 3 << 20)), [0, 1, 2]);
        assert!(queue.take_small(99, |_| true).is_empty(), "the queue is short");
        assert_eq!(ids(&queue.take(99, 2 << 20)), [vec![3], (134..200).collect()].concat());
        assert_eq!(queue.bytes, 0);
    }

    #[test]
    fn it_is_full_by_number_or_by_bytes() {
        let mut queue = ProposalQueue::default();
        (0..PROPOSALS_MAX as u64 - 1).for_each(|id| queue.push(proposal(id, 1)));
        assert!(!queue.is_full());
        queue.push(proposal(0, 1));
        assert!(queue.is_full());
        queue.take(PROPOSALS_MAX, BYTES_MAX);
        queue.push(proposal(0, BYTES_MAX));
        assert!(queue.is_full());
    }
}
