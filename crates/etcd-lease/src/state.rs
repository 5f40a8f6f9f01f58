//! The leases, and on the leader their expiries.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::time::Duration;

use tokio::sync::oneshot;

use crate::clock::Timestamp;
use crate::keys::Keys;
use crate::owners::Owners;

/// A lease. There may be a million of them, so it has to be small.
#[derive(Debug)]
pub(crate) struct Lease {
    /// The granted time to live. Replicated.
    pub(crate) ttl_seconds: i64,
    /// The remaining time to live at the last checkpoint; zero means the full TTL. Replicated.
    pub(crate) remaining_seconds: i64,
    /// The attached keys. Replicated.
    pub(crate) keys: Keys,
    /// When the lease expires. Only valid in `epoch`.
    expiry: Timestamp,
    /// The time of its entry in the expiry queue; `NEVER` if it has none. Only valid in `epoch`.
    queued: Timestamp,
    /// The epoch in which `expiry` and `queued` were set.
    epoch: u32,
    /// Whether this member has taken a checkpoint that is not applied yet.
    pub(crate) has_pending_checkpoint: bool,
}

impl Lease {
    /// A lease without keys and without an expiry.
    pub(crate) fn loaded(ttl_seconds: i64, remaining_seconds: i64) -> Lease {
        Lease {
            ttl_seconds,
            remaining_seconds,
            keys: Keys::None,
            expiry: Timestamp::NEVER,
            queued: Timestamp::NEVER,
            epoch: 0,
            has_pending_checkpoint: false,
        }
    }
}

/// Converts seconds to a duration. Negative ones are zero.
fn seconds_of(seconds: i64) -> Duration {
    Duration::from_secs(u64::try_from(seconds).unwrap_or(0))
}

/// What the leader keeps beside the replicated leases.
#[derive(Debug, Clone, Copy)]
pub(crate) struct LeaderState {
    /// The raft term.
    pub(crate) term: u64,
    /// The start of the new time to live of leases from earlier terms.
    pub(crate) base: Timestamp,
    /// How long after the promotion `base` is.
    pub(crate) extension: Duration,
    /// The longest total that was reported in this term.
    pub(crate) time_without_quorum: Duration,
    /// How often the remaining time to live of a long lease is replicated; `None` for never.
    pub(crate) checkpoint_interval: Option<Duration>,
    /// Whether all leases are in the expiry queue.
    pub(crate) all_queued: bool,
}

/// The shared state, which is behind a lock.
#[derive(Debug, Default)]
pub(crate) struct State {
    /// Ordered by id, so that it can be walked in steps. Unlike a hash table, it grows without
    /// pauses.
    pub(crate) leases: BTreeMap<i64, Lease>,
    /// Replicated. Invariant: it has only leases that exist.
    pub(crate) owners: Owners,
    /// The least time to live that this member gives a lease. Not replicated.
    pub(crate) min_ttl_seconds: i64,
    /// `None` unless this member was promoted. Only valid while its term is `term`.
    leader: Option<LeaderState>,
    /// The term of the last applied entry.
    term: u64,
    /// Incremented whenever all expiries become invalid, as in a new term.
    epoch: u32,
    /// The expiry queue: times and ids of leases.
    ///
    /// Invariant: it holds exactly the leases that are queued in the current epoch. An entry is
    /// never later than the expiry of its lease, unless that has expired and is to be tried again.
    /// A renewal changes only the expiry, and the entry is moved when its time comes.
    expiry_queue: BTreeSet<(Timestamp, i64)>,
    /// The times at which checkpoints are due, with the ids of the leases.
    checkpoints: BTreeSet<(Timestamp, i64)>,
    checkpoint_times: BTreeMap<i64, Timestamp>,
    /// Renewals that wait for the revocation of an expired lease. They are notified by dropping the
    /// sender.
    waiters: BTreeMap<i64, Vec<oneshot::Sender<()>>>,
}

/// Old queues. They may be large, so the caller drops them after the lock is released.
#[derive(Debug, Default)]
pub(crate) struct OldQueues {
    _expiry_queue: BTreeSet<(Timestamp, i64)>,
    _checkpoints: BTreeSet<(Timestamp, i64)>,
    _checkpoint_times: BTreeMap<i64, Timestamp>,
}

impl State {
    /// The state after all leases were replaced by a snapshot.
    pub(crate) fn reloaded(leases: BTreeMap<i64, Lease>, owners: Owners, before: &State) -> State {
        let State { term, epoch, min_ttl_seconds, .. } = *before;
        State { leases, owners, term, epoch: epoch + 1, min_ttl_seconds, ..State::default() }
    }

    /// The time for which this member renews a lease.
    pub(crate) fn ttl_seconds(&self, lease: &Lease) -> i64 {
        lease.ttl_seconds.max(self.min_ttl_seconds)
    }

    /// The time to live of a lease after a change of the leader.
    fn ttl_at_last_checkpoint(&self, lease: &Lease) -> Duration {
        seconds_of(match lease.remaining_seconds {
            remaining if remaining > 0 => remaining,
            _ => self.ttl_seconds(lease),
        })
    }

    /// The state of the leader; `None` if this member was not promoted in the term of the last
    /// applied entry.
    pub(crate) fn leader(&self) -> Option<&LeaderState> {
        self.leader.as_ref().filter(|leader| leader.term == self.term)
    }

    /// The term in which this member was promoted; `None` after it was demoted.
    pub(crate) fn promoted_term(&self) -> Option<u64> {
        self.leader.as_ref().map(|leader| leader.term)
    }

    /// Sets the term of the entries that follow. Only the leader of this term can renew a lease
    /// that is granted from here on. So if that is this member, it knows the exact expiry.
    pub(crate) fn enter_term(&mut self, term: u64) {
        if self.term != term {
            self.term = term;
            self.epoch += 1;
        }
    }

    pub(crate) fn epoch(&self) -> u32 {
        self.epoch
    }

    /// Promotes this member, or restarts all expiries. Keeps the expiries of leases that were
    /// granted in this term before the promotion.
    pub(crate) fn promote(&mut self, leader: LeaderState) -> OldQueues {
        let old_queues = self.demote();
        self.enter_term(leader.term);
        self.leader = Some(leader);
        old_queues
    }

    /// Makes all expiries invalid, and notifies all waiting renewals.
    pub(crate) fn demote(&mut self) -> OldQueues {
        if self.leader().is_some() {
            self.epoch += 1;
        }
        self.leader = None;
        self.waiters.clear();
        OldQueues {
            _expiry_queue: std::mem::take(&mut self.expiry_queue),
            _checkpoints: std::mem::take(&mut self.checkpoints),
            _checkpoint_times: std::mem::take(&mut self.checkpoint_times),
        }
    }

    pub(crate) fn set_all_queued(&mut self) {
        if let Some(leader) = &mut self.leader {
            leader.all_queued = true;
        }
    }

    /// Takes the total time without a quorum in `term`, and returns by how much it has grown. The leases of earlier terms
    /// that have no expiry of their own yet get that time at once.
    pub(crate) fn add_time_without_quorum(
        &mut self,
        term: u64,
        total: Duration,
        now: Timestamp,
    ) -> Option<Duration> {
        let leader = self.leader.as_mut().filter(|it| it.term == term && term == self.term)?;
        let added = total.checked_sub(leader.time_without_quorum).filter(|it| !it.is_zero())?;
        leader.time_without_quorum = total;
        leader.base = leader.base.after(added).min(now.after(leader.extension));
        Some(added)
    }

    /// Delays the expiries of up to `steps` leases, but not beyond those after a promotion: a lease may have been renewed
    /// since the quorum is back. Returns the last id. At the end it notifies the waiting renewals instead.
    pub(crate) fn extend(
        &mut self,
        from: Bound<i64>,
        steps: usize,
        by: Duration,
        now: Timestamp,
    ) -> Option<i64> {
        let (base, mut last) = (now.after(self.leader()?.extension), None);
        for (id, lease) in self.leases.range_mut((from, Bound::Unbounded)).take(steps) {
            last = Some(*id);
            if lease.epoch == self.epoch {
                let latest = base.after(seconds_of(lease.ttl_seconds.max(self.min_ttl_seconds)));
                lease.expiry = lease.expiry.after(by).min(latest).max(lease.expiry);
                // It was found expired, and would be looked at again only at its retry.
                if lease.queued > lease.expiry && self.expiry_queue.remove(&(lease.queued, *id)) {
                    lease.queued = lease.expiry;
                    self.expiry_queue.insert((lease.queued, *id));
                }
            }
        }
        if last.is_none() {
            self.waiters.clear();
        }
        last
    }

    /// When a lease expires; `None` if this member is not the leader.
    pub(crate) fn expiry(&self, lease: &Lease) -> Option<Timestamp> {
        let leader = self.leader()?;
        Some(match lease.epoch == self.epoch {
            true => lease.expiry,
            false => leader.base.after(self.ttl_at_last_checkpoint(lease)),
        })
    }

    /// Whether a lease is in the expiry queue.
    pub(crate) fn is_queued(&self, lease: &Lease) -> bool {
        lease.epoch == self.epoch && lease.queued != Timestamp::NEVER
    }

    /// Sets the expiry of a lease to its whole time to live after `now`.
    pub(crate) fn refresh(&mut self, id: i64, now: Timestamp) {
        if let Some(lease) = self.leases.get(&id) {
            let ttl = seconds_of(self.ttl_seconds(lease));
            self.set_expiry(id, now.after(ttl));
        }
    }

    /// Sets the expiry of a lease. If this member is not the leader, it may be promoted later in
    /// this term: then the expiry is used, so it is stored, but not queued.
    pub(crate) fn set_expiry(&mut self, id: i64, expiry: Timestamp) {
        let is_leader = self.leader().is_some();
        let Some(lease) = self.leases.get_mut(&id) else { return };
        let was_queued = lease.epoch == self.epoch && lease.queued != Timestamp::NEVER;
        lease.epoch = self.epoch;
        lease.expiry = expiry;
        if !is_leader {
            lease.queued = Timestamp::NEVER;
            return;
        }
        if was_queued && lease.queued <= expiry {
            return;
        }
        if was_queued {
            self.expiry_queue.remove(&(lease.queued, id));
        }
        lease.queued = expiry;
        self.expiry_queue.insert((expiry, id));
    }

    /// Removes a lease, and returns its keys.
    pub(crate) fn remove(&mut self, id: i64) -> Option<Keys> {
        let lease = self.leases.remove(&id)?;
        self.owners.remove(id);
        if self.is_queued(&lease) {
            self.expiry_queue.remove(&(lease.queued, id));
        }
        if let Some(at) = self.checkpoint_times.remove(&id) {
            self.checkpoints.remove(&(at, id));
        }
        self.waiters.remove(&id);
        Some(lease.keys)
    }

    /// The receiver completes when the lease is revoked or extended, or this member is demoted.
    pub(crate) fn wait_for_revocation(&mut self, id: i64) -> oneshot::Receiver<()> {
        let (sender, ended) = oneshot::channel();
        let waiters = self.waiters.entry(id).or_default();
        // This bounds the list when clients cancel and try again.
        waiters.retain(|sender| !sender.is_closed());
        waiters.push(sender);
        ended
    }

    /// Checks up to `steps` entries of the expiry queue whose time has come, and adds the expired
    /// leases to `expired`, until there are `limit`. Each of them is queued again for `retry_at`.
    /// Returns whether there may be more.
    pub(crate) fn take_expired(
        &mut self,
        now: Timestamp,
        retry_at: Timestamp,
        expired: &mut Vec<i64>,
        limit: usize,
        steps: usize,
    ) -> bool {
        for _ in 0..steps {
            if expired.len() == limit {
                return false;
            }
            let Some(&(at, id)) = self.expiry_queue.first().filter(|(at, _)| *at <= now) else {
                return false;
            };
            self.expiry_queue.pop_first();
            let lease = self.leases.get_mut(&id).expect("the queue holds only existing leases");
            if lease.expiry > at {
                lease.queued = lease.expiry;
            } else {
                expired.push(id);
                lease.queued = retry_at;
            }
            self.expiry_queue.insert((lease.queued, id));
        }
        true
    }

    /// Queues an expired lease again without a delay, as it could not be revoked.
    pub(crate) fn retry_now(&mut self, id: i64) {
        let Some(lease) = self.leases.get_mut(&id) else { return };
        if lease.epoch == self.epoch && self.expiry_queue.remove(&(lease.queued, id)) {
            lease.queued = lease.expiry;
            self.expiry_queue.insert((lease.queued, id));
        }
    }

    /// Schedules the next checkpoint of a lease, if it lives for longer than the interval.
    pub(crate) fn schedule_checkpoint(&mut self, id: i64, now: Timestamp) {
        let interval = self.leader().and_then(|leader| leader.checkpoint_interval);
        let (Some(interval), Some(lease)) = (interval, self.leases.get(&id)) else { return };
        if self.ttl_at_last_checkpoint(lease) > interval && !self.checkpoint_times.contains_key(&id)
        {
            let at = now.after(interval);
            self.checkpoints.insert((at, id));
            self.checkpoint_times.insert(id, at);
        }
    }

    /// The times and the leases of the checkpoints that are due.
    pub(crate) fn due_checkpoints(&self, now: Timestamp) -> impl Iterator<Item = (Timestamp, i64)> {
        let is_leader = self.leader().is_some();
        self.checkpoints.iter().copied().take_while(move |(at, _)| is_leader && *at <= now)
    }

    /// Takes the next lease whose checkpoint is due, with its remaining seconds.
    pub(crate) fn take_checkpoint(&mut self, now: Timestamp) -> Option<(i64, i64)> {
        loop {
            let (at, id) = self.due_checkpoints(now).next()?;
            self.checkpoints.remove(&(at, id));
            self.checkpoint_times.remove(&id);
            let lease =
                self.leases.get(&id).expect("checkpoints are scheduled only for existing leases");
            let expiry = self.expiry(lease).expect("only a leader has checkpoints");
            let left = expiry.seconds_from_rounded_up(now);
            match left {
                0 => {}
                left if left < lease.ttl_seconds => {
                    self.leases.get_mut(&id)?.has_pending_checkpoint = true;
                    // The next one must come even if this one never enters the log.
                    self.schedule_checkpoint(id, now);
                    return Some((id, left));
                }
                // The lease was renewed just before.
                _ => self.schedule_checkpoint(id, now),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(seconds: i64) -> Timestamp {
        Timestamp::ZERO.after(seconds_of(seconds))
    }

    #[test]
    fn the_cost_of_a_check_depends_on_the_due_entries_only() {
        const MANY: i64 = 10_000;
        let mut state = State::default();
        let leader = LeaderState {
            term: 1,
            base: at(0),
            extension: Duration::ZERO,
            time_without_quorum: Duration::ZERO,
            checkpoint_interval: None,
            all_queued: true,
        };
        state.promote(leader);
        for (id, ttl_seconds) in (1..=MANY).map(|id| (id, 60)).chain([(-1, 10)]) {
            state.leases.insert(id, Lease::loaded(ttl_seconds, 0));
            state.refresh(id, at(0));
        }
        for renewed in [3, 5] {
            (1..=MANY).for_each(|id| state.refresh(id, at(renewed)));
            assert_eq!(
                state.expiry_queue.len(),
                state.leases.len(),
                "a renewal does not change the queue"
            );
        }
        let mut check = |now, steps| {
            let mut expired = Vec::new();
            let more = state.take_expired(at(now), at(now + 7), &mut expired, 500, steps);
            (expired, more)
        };
        assert_eq!(check(9, 1), (vec![], false));
        assert_eq!(
            check(10, 2),
            (vec![-1], false),
            "one step for the due lease, and one for the next entry"
        );
        assert_eq!(check(11, 1), (vec![], false));
        // Each renewed lease is checked once more, when its old time is over.
        let once = usize::try_from(MANY).expect("it is not negative") + 2;
        assert_eq!(check(60, once), (vec![-1], false));
        assert_eq!(check(64, 1), (vec![], false));
        assert_eq!(check(65, 500), ((1..=500).collect(), true), "no more than the limit");
    }
}
