//! The callers on this member that wait until entries are applied here.

use std::collections::HashMap;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use etcd_proto::raftpb::Proposal;
use parking_lot::Mutex;
use tokio::sync::{Notify, oneshot};
use tokio::time::{Instant, sleep_until};

use crate::ProposeError;
use crate::state_machine::erased::AnyReply;
use crate::state_machine::pending_reads::PendingReads;

/// The callers that wait for the reply to their proposal, and those that wait to read.
pub(crate) struct Waiters<R = AnyReply> {
    pub(crate) reads: PendingReads,
    next_id: AtomicU64,
    waiting: Mutex<Waiting<R>>,
    wait_until_empty: Notify,
    /// Notified when [`Waiting::due`] becomes earlier.
    due_earlier: Notify,
}

struct Waiting<R> {
    callers: HashMap<u64, Waiter<R>>,
    /// The first proposal of each forwarded batch in flight, and whom to tell when it is applied.
    batches: Vec<(u64, oneshot::Sender<()>)>,
    /// No deadline is before it.
    due: Option<Instant>,
    /// The index of the last installed snapshot.
    snapshot_index: u64,
}

/// Sends the reply, or the error, to the caller.
pub(crate) type ReplySender<R> = oneshot::Sender<Result<R, ProposeError>>;

struct Waiter<R> {
    reply: ReplySender<R>,
    deadline: Instant,
    /// Set once the proposal was sent to the leader, or appended here. Then it may take effect.
    sent: Option<Sent>,
    /// The term of the leader that got the proposal, and the command, while its outcome is unknown.
    unresolved: Option<(u64, Bytes)>,
    /// The index of the proposal's entry, once the leader has returned it.
    index: Option<u64>,
    /// Whether the next proposal of the queue must get into the same entry.
    joins_next: bool,
}

/// Whether this member can learn that a proposal which it has sent will never be applied.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Sent {
    /// The proposal can enter the log in one term only, and this member applies each entry of that term.
    Bound,
    /// A snapshot may have it.
    Untraceable,
}

impl<R> Waiters<R> {
    /// Ids start at `first_id`, which should differ between members and starts: the log may still have proposals from
    /// before the start, and their replies must reach no caller.
    pub(crate) fn new(first_id: u64) -> Waiters<R> {
        Waiters {
            reads: PendingReads::default(),
            next_id: AtomicU64::new(first_id),
            waiting: Mutex::new(Waiting {
                callers: HashMap::new(),
                batches: Vec::new(),
                due: None,
                snapshot_index: 0,
            }),
            wait_until_empty: Notify::new(),
            due_earlier: Notify::new(),
        }
    }

    pub(crate) fn register(
        &self,
        deadline: Instant,
    ) -> (u64, oneshot::Receiver<Result<R, ProposeError>>) {
        let id = self.next_id.fetch_add(1, Ordering::Relaxed);
        let (reply, receiver) = oneshot::channel();
        let mut waiting = self.waiting.lock();
        waiting.callers.insert(
            id,
            Waiter {
                reply,
                deadline,
                sent: None,
                unresolved: None,
                index: None,
                joins_next: false,
            },
        );
        if waiting.due.is_none_or(|due| deadline < due) {
            waiting.due = Some(deadline);
            self.due_earlier.notify_one();
        }
        (id, receiver)
    }

    /// Fails proposals at their deadlines. One timer for all of them costs less than one for each, as nearly all are
    /// answered in time.
    pub(crate) async fn expire_at_deadlines(&self) {
        loop {
            let due = self.waiting.lock().due;
            let passed = async {
                match due {
                    Some(due) => sleep_until(due).await,
                    None => std::future::pending().await,
                }
            };
            tokio::select! {
                () = passed => self.expire(Instant::now()),
                () = self.due_earlier.notified() => {}
            }
        }
    }

    fn expire(&self, now: Instant) {
        let mut waiting = self.waiting.lock();
        let expired: Vec<_> =
            waiting.callers.extract_if(|_, waiter| waiter.deadline <= now).collect();
        waiting.due = waiting.callers.values().map(|waiter| waiter.deadline).min();
        self.notify_if_empty(&waiting.callers);
        drop(waiting);
        for (_, Waiter { reply, sent, .. }) in expired {
            // A proposal that was not dispatched never takes effect. Another one may still be applied.
            let error =
                if sent.is_some() { ProposeError::Unknown } else { ProposeError::NotAccepted };
            // The caller may be gone.
            let _ = reply.send(Err(error));
        }
    }

    /// Marks proposals as dispatched. Those without a caller are removed from `proposals`.
    pub(crate) fn dispatch(&self, proposals: &mut Vec<Proposal>) {
        let mut waiting = self.waiting.lock();
        proposals.retain(|proposal| match waiting.callers.get_mut(&proposal.id) {
            Some(waiter) => {
                waiter.sent = Some(Sent::Bound);
                true
            }
            None => false,
        });
    }

    /// Completes when this proposal is applied here, even if its caller is gone by then.
    pub(crate) fn applied(&self, id: u64) -> oneshot::Receiver<()> {
        let (sender, applied) = oneshot::channel();
        let batches = &mut self.waiting.lock().batches;
        batches.retain(|(_, sender)| !sender.is_closed());
        batches.push((id, sender));
        applied
    }

    pub(crate) fn is_waiting(&self, id: u64) -> bool {
        self.waiting.lock().callers.contains_key(&id)
    }

    pub(crate) fn join_with_next(&self, id: u64) {
        self.waiting.lock().callers.entry(id).and_modify(|it| it.joins_next = true);
    }

    pub(crate) fn joins_next(&self, id: u64) -> bool {
        self.waiting.lock().callers.get(&id).is_some_and(|it| it.joins_next)
    }

    /// Marks proposals as not dispatched: a leader refused them, so they are in no log.
    pub(crate) fn refused(&self, ids: impl Iterator<Item = u64>) {
        let mut waiting = self.waiting.lock();
        for id in ids {
            if let Some(waiter) = waiting.callers.get_mut(&id) {
                waiter.sent = None;
            }
        }
    }

    /// Keeps the commands of proposals that the leader of `term` may have appended, as long as their callers wait.
    pub(crate) fn keep_unresolved(&self, proposals: Vec<Proposal>, term: u64) {
        let mut waiting = self.waiting.lock();
        for Proposal { id, command } in proposals {
            if let Some(waiter) = waiting.callers.get_mut(&id) {
                waiter.unresolved = Some((term, command));
            }
        }
    }

    /// The earliest term of an unresolved proposal.
    pub(crate) fn unresolved_term(&self) -> Option<u64> {
        let waiting = self.waiting.lock();
        waiting.callers.values().filter_map(|waiter| Some(waiter.unresolved.as_ref()?.0)).min()
    }

    /// Resolves the proposals of terms before `applied_term`, whose committed entries are all applied here. Returns
    /// those that can never be applied, in the order of their ids. The others fail as unknown.
    pub(crate) fn take_lost(&self, applied_term: u64) -> Vec<Proposal> {
        let (mut waiting, mut lost) = (self.waiting.lock(), Vec::new());
        let untraceable = waiting.callers.extract_if(|id, waiter| {
            match (waiter.unresolved.take_if(|(term, _)| *term < applied_term), waiter.sent) {
                (Some((_, command)), Some(Sent::Bound)) => {
                    waiter.sent = None;
                    lost.push(Proposal { id: *id, command });
                    false
                }
                (unresolved, _) => unresolved.is_some(),
            }
        });
        for (_, waiter) in untraceable {
            // The caller may be gone.
            let _ = waiter.reply.send(Err(ProposeError::Unknown));
        }
        self.notify_if_empty(&waiting.callers);
        lost.sort_unstable_by_key(|proposal| proposal.id);
        lost
    }

    /// Notes that the leader has committed these proposals in the entry at `index`.
    pub(crate) fn committed(&self, ids: impl Iterator<Item = u64>, index: u64) {
        let mut waiting = self.waiting.lock();
        for id in ids {
            if let Some(waiter) = waiting.callers.get_mut(&id) {
                waiter.index = Some(index);
            }
        }
        if index <= waiting.snapshot_index {
            self.fail_in_snapshot(&mut waiting);
        }
    }

    /// Notes that a snapshot up to `index` was installed. Proposals up to there fail, since a snapshot has no
    /// replies. It must be called before the snapshot's position is published.
    pub(crate) fn snapshot_installed(&self, index: u64) {
        let mut waiting = self.waiting.lock();
        for waiter in waiting.callers.values_mut() {
            waiter.sent = waiter.sent.and(Some(Sent::Untraceable));
        }
        waiting.snapshot_index = index;
        self.fail_in_snapshot(&mut waiting);
    }

    fn fail_in_snapshot(&self, waiting: &mut Waiting<R>) {
        let last = waiting.snapshot_index;
        let is_in_snapshot = |waiter: &Waiter<R>| waiter.index.is_some_and(|index| index <= last);
        for (_, waiter) in waiting.callers.extract_if(|_, waiter| is_in_snapshot(waiter)) {
            // The caller may be gone.
            let _ = waiter.reply.send(Err(ProposeError::Unknown));
        }
        self.notify_if_empty(&waiting.callers);
    }

    /// Removes a proposal whose caller is gone.
    pub(crate) fn remove(&self, id: u64) {
        let mut waiting = self.waiting.lock();
        waiting.callers.remove(&id);
        self.notify_if_empty(&waiting.callers);
    }

    /// Removes the proposals, and returns their callers in the same order; `None` for those of other members.
    pub(crate) fn take(&self, ids: impl Iterator<Item = u64>) -> Vec<Option<ReplySender<R>>> {
        let mut waiting = self.waiting.lock();
        let take = |id| {
            if let Some(at) = waiting.batches.iter().position(|(first, _)| *first == id) {
                // The leader's response may have come first.
                let _ = waiting.batches.swap_remove(at).1.send(());
            }
            waiting.callers.remove(&id).map(|waiter| waiter.reply)
        };
        let taken = ids.map(take).collect();
        self.notify_if_empty(&waiting.callers);
        taken
    }

    /// The number of pending proposals.
    pub(crate) fn len(&self) -> usize {
        self.waiting.lock().callers.len()
    }

    /// Completes when no proposal is pending.
    pub(crate) async fn wait_until_empty(&self) {
        loop {
            let wait_until_empty = self.wait_until_empty.notified();
            if self.waiting.lock().callers.is_empty() {
                return;
            }
            wait_until_empty.await;
        }
    }

    fn notify_if_empty(&self, callers: &HashMap<u64, Waiter<R>>) {
        if callers.is_empty() {
            self.wait_until_empty.notify_waiters();
        }
    }

    /// Drops all callers: the member stops.
    pub(crate) fn clear(&self) {
        self.reads.clear();
        self.waiting.lock().callers.clear();
        self.wait_until_empty.notify_waiters();
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::time::Duration;

    use super::*;

    type Reply = Result<u8, ProposeError>;

    fn proposal(id: u64) -> Proposal {
        Proposal { id, command: Bytes::from(id.to_string()) }
    }

    #[test]
    fn only_a_bound_proposal_that_a_later_term_lacks_is_lost() {
        let waiters = Waiters::<u8>::new(1);
        let send = |term| {
            let (id, reply) = waiters.register(Instant::now() + Duration::from_secs(600));
            waiters.dispatch(&mut vec![proposal(id)]);
            waiters.keep_unresolved(vec![proposal(id)], term);
            (id, reply)
        };
        let (_, mut before_snapshot) = send(3);
        waiters.snapshot_installed(12);
        let [(applied, _), (lost, _), (current, _)] = [3, 3, 4].map(send);
        assert_eq!(waiters.take_lost(3), []);
        waiters.take([applied].into_iter());
        assert_eq!(waiters.take_lost(4), [proposal(lost)]);
        assert_eq!(before_snapshot.try_recv(), Ok(Err(ProposeError::Unknown)));
        assert_eq!(waiters.unresolved_term(), Some(4));
        assert_eq!(waiters.take_lost(5), [proposal(current)], "each is lost once");
    }

    #[tokio::test]
    async fn proposals_in_a_snapshot_fail() {
        let waiters = Waiters::<u8>::new(1);
        let register = || waiters.register(Instant::now() + Duration::from_secs(600));
        let [(early, early_reply), (late, late_reply), (next, mut next_reply)] =
            std::array::from_fn(|_| register());
        waiters.committed([early].into_iter(), 10);
        waiters.snapshot_installed(12);
        assert_eq!(early_reply.await, Ok(Err(ProposeError::Unknown)));
        // The leader's response may come after its snapshot.
        waiters.committed([late].into_iter(), 12);
        assert_eq!(late_reply.await, Ok(Err(ProposeError::Unknown)));
        waiters.committed([next].into_iter(), 13);
        assert!(next_reply.try_recv().is_err(), "its entry is yet to be applied");
        assert_eq!(waiters.len(), 1);
    }

    #[tokio::test(start_paused = true)]
    async fn each_proposal_fails_at_its_own_deadline() {
        let waiters = Arc::new(Waiters::<u8>::new(1));
        let expiring = waiters.clone();
        tokio::spawn(async move { expiring.expire_at_deadlines().await });
        let started = Instant::now();
        let seconds = |seconds| started + Duration::from_secs(seconds);
        let wait = |deadline| waiters.register(seconds(deadline));
        let (_, late) = wait(30);
        let (sent, default_deadline) = wait(5);
        // The task has begun to wait when a proposal with an earlier deadline is registered.
        tokio::task::yield_now().await;
        let (_, sooner) = wait(2);
        let (answered, first) = wait(1);
        waiters.dispatch(&mut vec![proposal(sent)]);
        let reply = waiters.take([answered].into_iter()).pop().flatten().expect("it waits");
        assert_eq!(reply.send(Ok(7)), Ok(()));
        let at = |reply: Reply| (Instant::now().duration_since(started).as_secs(), reply);
        assert_eq!(at(first.await.expect("answered")), (0, Ok(7)));
        assert_eq!(at(sooner.await.expect("answered")), (2, Err(ProposeError::NotAccepted)));
        assert_eq!(at(default_deadline.await.expect("answered")), (5, Err(ProposeError::Unknown)));
        assert_eq!(at(late.await.expect("answered")), (30, Err(ProposeError::NotAccepted)));
        assert_eq!(waiters.len(), 0);
        // The same when no proposal was left.
        let (_, last) = wait(31);
        assert_eq!(at(last.await.expect("answered")), (31, Err(ProposeError::NotAccepted)));
    }
}
