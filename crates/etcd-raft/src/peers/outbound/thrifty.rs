//! Thrifty replication: an entry goes at once only to the followers that its quorum needs.
//!
//! A follower is *spare* once an entry was committed quickly without it. It then gets each entry in the
//! message that announces its commit, so it applies the entry as early as the others do. That saves a
//! message, and it syncs and acknowledges many entries at once. If a commit is late, the follower gets
//! all entries at once again. To Raft this is a network that delays messages.

use std::collections::VecDeque;
use std::time::Duration;

use tokio::time::Instant;

use crate::log::store::entry_bytes;
use crate::types::openraft_types::{AppendEntriesRequest, LogId};

/// A commit within this time makes the followers spare that have not acknowledged the entry.
const QUICK_COMMIT: Duration = Duration::from_millis(2);
/// How long an entry is held for its commit.
const MAX_HOLD: Duration = Duration::from_millis(3);
/// Larger requests are not held, since they take time on the network.
const MAX_HELD_BYTES: usize = 32 << 10;

/// Decides when the append requests for one follower are sent. It keeps their order.
#[derive(Default)]
pub(crate) struct ThriftyQueue {
    is_spare: bool,
    /// Requests with uncommitted entries, each with the time at which it is sent regardless.
    held: VecDeque<(AppendEntriesRequest, Instant)>,
    /// An entry that was sent before its commit and is not acknowledged, and when it was sent.
    sample: Option<(LogId, Instant)>,
    /// The last commit that the follower was sent.
    announced: Option<LogId>,
}

impl ThriftyQueue {
    /// Takes the next request, and passes those that are due to `send`.
    pub(crate) fn push(
        &mut self,
        request: AppendEntriesRequest,
        mut send: impl FnMut(AppendEntriesRequest),
    ) {
        let (now, vote, commit) = (Instant::now(), request.vote, request.leader_commit);
        if let Some((_, sent)) = self.sample.take_if(|(entry, _)| Some(*entry) <= commit) {
            self.is_spare = now - sent <= QUICK_COMMIT;
        }
        let mut is_announced = std::mem::replace(&mut self.announced, commit) == commit;
        if !self.is_spare || request.entries.iter().map(entry_bytes).sum::<usize>() > MAX_HELD_BYTES
        {
            self.release(&mut send);
            let uncommitted = request.entries.last().filter(|last| Some(last.log_id) > commit);
            self.sample = self.sample.or(uncommitted.map(|last| (last.log_id, now)));
            return send(request);
        }
        let last_sent = self.held.front().map_or(&request, |(held, _)| held).prev_log_id;
        if !request.entries.is_empty() {
            self.held.push_back((request, now + MAX_HOLD));
        }
        while let Some((due, _)) = self.held.pop_front_if(|(held, _)| held.prev_log_id < commit) {
            send(AppendEntriesRequest { leader_commit: commit, ..due });
            is_announced = true;
        }
        if !is_announced {
            let entries = Vec::new();
            send(AppendEntriesRequest {
                vote,
                prev_log_id: last_sent,
                entries,
                leader_commit: commit,
            });
        }
    }

    /// Notes that the follower has synced its log up to `matching`.
    pub(crate) fn acknowledge(&mut self, matching: Option<LogId>) {
        self.sample.take_if(|(entry, _)| Some(*entry) <= matching);
    }

    /// When [`ThriftyQueue::release`] must be called; `None` if nothing is held.
    pub(crate) fn deadline(&self) -> Option<Instant> {
        self.held.front().map(|(_, deadline)| *deadline)
    }

    /// Sends all held requests. The follower is no longer spare.
    pub(crate) fn release(&mut self, send: impl FnMut(AppendEntriesRequest)) {
        self.is_spare = false;
        self.held.drain(..).map(|(request, _)| request).for_each(send);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Position;
    use crate::types::openraft_types::{RaftEntry, RaftPayload, Vote};

    /// A request: the index before its entries, their number, and the commit index.
    type Indexes = (u64, u64, u64);

    fn id(index: u64) -> Option<LogId> {
        Position { term: 1, index }.log_id()
    }

    fn indexes(request: &AppendEntriesRequest) -> Indexes {
        let index = |id| Position::of(id).index;
        (index(request.prev_log_id), request.entries.len() as u64, index(request.leader_commit))
    }

    fn push(queue: &mut ThriftyQueue, (previous, count, commit): Indexes) -> Vec<Indexes> {
        let ids = (previous + 1..=previous + count).filter_map(id);
        let request = AppendEntriesRequest {
            vote: Vote::new(1, 1),
            prev_log_id: id(previous),
            entries: ids.map(|log_id| RaftEntry { log_id, payload: RaftPayload::Blank }).collect(),
            leader_commit: id(commit),
        };
        let mut sent = Vec::new();
        queue.push(request, |request| sent.push(indexes(&request)));
        sent
    }

    #[tokio::test(start_paused = true)]
    async fn a_spare_follower_gets_entries_with_their_commit_until_one_is_late() {
        let queue = &mut ThriftyQueue::default();
        assert_eq!(push(queue, (1, 1, 1)), [(1, 1, 1)]);
        assert_eq!(push(queue, (2, 1, 1)), [(2, 1, 1)]);
        assert_eq!(push(queue, (3, 1, 2)), [(3, 0, 2)], "a commit is never held");
        assert_eq!(push(queue, (4, 0, 3)), [(3, 0, 3)], "nor does it name a held entry");
        assert_eq!(push(queue, (4, 2, 3)), []);
        assert_eq!(push(queue, (6, 1, 5)), [(3, 1, 5), (4, 2, 5)]);
        assert_eq!(queue.deadline(), Some(Instant::now() + MAX_HOLD));
        let mut released = Vec::new();
        queue.release(|request| released.push(indexes(&request)));
        assert_eq!((released, queue.deadline()), (vec![(6, 1, 5)], None));
        assert_eq!(push(queue, (7, 1, 5)), [(7, 1, 5)]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_follower_is_not_spare_if_it_was_in_the_quorum_or_the_commit_was_slow() {
        let queue = &mut ThriftyQueue::default();
        push(queue, (1, 1, 1));
        queue.acknowledge(id(2));
        assert_eq!(push(queue, (2, 1, 2)), [(2, 1, 2)]);
        tokio::time::advance(QUICK_COMMIT * 2).await;
        assert_eq!(push(queue, (3, 1, 3)), [(3, 1, 3)]);
    }
}
