//! The handle of the leases for everybody but the applier: renewals and expiry.

use std::ops::Bound;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use etcd_storage::Storage;
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::oneshot;

use crate::clock::{Clock, Timestamp};
use crate::shared::Shared;
use crate::spread::{SPREAD_MIN, spread};
use crate::state::{LeaderState, State};
use crate::{Error, LeaseWriter, Metrics};

/// How many leases or keys are visited while the state is locked: some hundred microseconds.
///
/// After each step, [`MutexGuard::bump`] hands the lock to a waiting thread. After a plain unlock, the loop would have
/// the lock again before that thread has woken up.
const STEP: usize = 1024;

/// The leases, for everybody but the applier. It is cheap to clone.
///
/// Every member knows the leases and their keys, but only the leader (etcd's primary lessor) knows
/// when they expire.
#[derive(Debug, Clone)]
pub struct Lessor {
    pub(crate) shared: Arc<Shared>,
}

/// The arguments of a promotion.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Leadership {
    /// The raft term.
    pub term: u64,
    /// How much longer than their time to live all leases live after the promotion, as clients
    /// could not renew them during the election.
    pub extension: Duration,
    /// How often the remaining time to live of a long lease is replicated; `None` for never.
    pub checkpoint_interval: Option<Duration>,
}

/// The result of a renewal.
#[derive(Debug)]
pub enum Renewal {
    /// The lease lives for its whole time to live from now on.
    Renewed {
        /// The granted time to live.
        ttl_seconds: i64,
    },
    /// The lease has expired, and is about to be revoked.
    Expired(PendingRevocation),
}

/// The coming revocation of an expired lease.
#[derive(Debug)]
pub struct PendingRevocation(oneshot::Receiver<()>);

impl PendingRevocation {
    /// Completes when the lease is revoked or extended, or this member is demoted.
    pub async fn wait(self) {
        // The sender is dropped and never sends, so there is always an error.
        let _ = self.0.await;
    }
}

/// The time to live of a lease.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TimeToLive {
    /// The granted time in seconds.
    pub granted_seconds: i64,
    /// The remaining time in seconds, rounded towards zero. Negative if the lease has expired.
    pub left_seconds: i64,
}

/// Expired leases, which are due to be revoked.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Due {
    /// The term in which this member is the leader. In any other term the leases may have been
    /// renewed.
    pub term: u64,
    /// The ids of the leases, ordered by expiry.
    pub ids: Vec<i64>,
}

impl Lessor {
    /// Opens the leases in `storage`. `leased` are the live keys with their leases. Keys whose
    /// lease does not exist are ignored.
    ///
    /// # Errors
    /// `Damaged` if a row is not a valid lease, `Storage` if reading fails.
    pub fn open(
        storage: &Storage,
        leased: impl IntoIterator<Item = (Bytes, i64)>,
        clock: Clock,
    ) -> Result<(Lessor, LeaseWriter), Error> {
        let metrics = Metrics::default();
        let shared = Arc::new(Shared { state: Mutex::default(), clock, metrics });
        let mut writer = LeaseWriter::new(Arc::clone(&shared));
        writer.reload(storage, leased)?;
        Ok((Lessor { shared }, writer))
    }

    /// Gives each lease at least this time to live while this member leads. The stored TTLs do not change.
    ///
    /// The log of an etcd has the TTL that a client asked for, and not the one that the client was granted.
    pub fn set_min_ttl(&self, seconds: i64) {
        self.shared.state.lock().min_ttl_seconds = seconds;
    }

    /// Must be called when this member becomes the leader. Leases of earlier terms then live for
    /// the extension and their time to live, or what remained of it at their last checkpoint. If
    /// there are many, their expiries are spread. Returns at once, and has no effect if this member
    /// was promoted in this term or a later one.
    pub fn promote(&self, leadership: Leadership) {
        let Leadership { term, extension, checkpoint_interval } = leadership;
        let mut state = self.shared.state.lock();
        if state.promoted_term().is_some_and(|promoted| promoted >= term) {
            return;
        }
        let now = self.shared.clock.now();
        let old_queues = state.promote(LeaderState {
            term,
            base: now.after(extension),
            extension,
            time_without_quorum: Duration::ZERO,
            checkpoint_interval,
            all_queued: false,
        });
        drop(state);
        drop(old_queues);
    }

    /// Takes the total time for which the leader of `term` has had no quorum. Clients could not renew their leases then,
    /// so all leases are extended by as much as the total has grown. That takes long if there are many, but does not
    /// block other calls.
    pub fn set_time_without_quorum(&self, term: u64, total: Duration) {
        let now = self.shared.clock.now();
        let mut state = self.shared.state.lock();
        let Some(added) = state.add_time_without_quorum(term, total, now) else { return };
        let mut from = Bound::Unbounded;
        while let Some(last) = state.extend(from, STEP, added, now) {
            from = Bound::Excluded(last);
            MutexGuard::bump(&mut state);
        }
    }

    /// Must be called when this member stops being the leader. Leases do not expire here then.
    pub fn demote(&self) {
        let old_queues = self.shared.state.lock().demote();
        drop(old_queues);
    }

    /// The term in which this member was promoted; `None` after it was demoted.
    pub fn term(&self) -> Option<u64> {
        self.shared.state.lock().promoted_term()
    }

    /// Whether a lease exists.
    pub fn contains(&self, id: i64) -> bool {
        self.shared.state.lock().leases.contains_key(&id)
    }

    /// The user who owns a lease; `None` if it has no owner, or does not exist.
    pub fn owner(&self, id: i64) -> Option<Arc<str>> {
        self.shared.state.lock().owners.of(id).cloned()
    }

    /// How many leases a user owns.
    pub fn count_owned_by(&self, user: &str) -> u64 {
        self.shared.state.lock().owners.count(user)
    }

    /// The ids of the leases that have this owner, sorted.
    pub fn ids_owned_by(&self, owner: &str) -> Vec<i64> {
        self.shared.state.lock().owners.leases_of(owner)
    }

    /// The remaining seconds of a lease at its last checkpoint; zero if there was none.
    pub fn remaining_at_checkpoint(&self, id: i64) -> i64 {
        let state = self.shared.state.lock();
        state.leases.get(&id).map_or(0, |lease| lease.remaining_seconds)
    }

    /// Whether the next leader may start from less than the lease's whole time to live. That includes a
    /// checkpoint from [`Lessor::due_checkpoints`] that is not applied yet.
    pub fn has_checkpoint(&self, id: i64) -> bool {
        let state = self.shared.state.lock();
        let lease = state.leases.get(&id);
        lease.is_some_and(|lease| lease.remaining_seconds > 0 || lease.has_pending_checkpoint)
    }

    /// Renews a lease for its whole time to live.
    ///
    /// # Errors
    /// `NotPrimary` if this member is not the leader, `NotFound`.
    pub fn renew(&self, id: i64) -> Result<Renewal, Error> {
        let mut state = self.shared.state.lock();
        if state.leader().is_none() {
            return Err(Error::NotPrimary);
        }
        let lease = state.leases.get(&id).ok_or(Error::NotFound)?;
        let ttl_seconds = state.ttl_seconds(lease);
        let now = self.shared.clock.now();
        if state.expiry(lease).is_some_and(|expiry| expiry <= now) {
            return Ok(Renewal::Expired(PendingRevocation(state.wait_for_revocation(id))));
        }
        state.refresh(id, now);
        self.shared.metrics.renewed.increment();
        Ok(Renewal::Renewed { ttl_seconds })
    }

    /// Metrics since this member was started.
    pub fn metrics(&self) -> &Metrics {
        &self.shared.metrics
    }

    /// The number of leases.
    pub fn count(&self) -> usize {
        self.shared.state.lock().leases.len()
    }

    /// The time to live of a lease.
    ///
    /// # Errors
    /// `NotFound`, `NotPrimary` if this member is not the leader.
    pub fn time_to_live(&self, id: i64) -> Result<TimeToLive, Error> {
        let state = self.shared.state.lock();
        let lease = state.leases.get(&id).ok_or(Error::NotFound)?;
        let expiry = state.expiry(lease).ok_or(Error::NotPrimary)?;
        Ok(TimeToLive {
            granted_seconds: state.ttl_seconds(lease),
            left_seconds: expiry.seconds_from(self.shared.clock.now()),
        })
    }

    /// The keys of a lease in order; empty if the lease does not exist.
    pub fn keys(&self, id: i64) -> Vec<Bytes> {
        let mut keys: Vec<Bytes> = Vec::new();
        let mut state = self.shared.state.lock();
        loop {
            let last = keys.last().map(|key| &key[..]);
            let page = state.leases.get(&id).map(|lease| lease.keys.page(last, STEP));
            match page {
                // A long list takes a while to grow.
                Some(page) if !page.is_empty() => {
                    MutexGuard::unlocked_fair(&mut state, || keys.extend(page))
                }
                _ => return keys,
            }
        }
    }

    /// The memory that the result of [`Lessor::keys`] takes.
    pub fn key_bytes(&self, id: i64) -> usize {
        self.shared.state.lock().leases.get(&id).map_or(0, |lease| lease.keys.copy_bytes())
    }

    /// The first key of a lease that is not less than `from`.
    pub fn first_key_from(&self, id: i64, from: &[u8]) -> Option<Bytes> {
        let state = self.shared.state.lock();
        state.leases.get(&id)?.keys.first_from(from).map(Bytes::copy_from_slice)
    }

    /// The ids of all leases, on the leader ordered by expiry, on other members by id. Leases that
    /// are granted or revoked during the call may be included or not.
    pub fn ids(&self) -> Vec<i64> {
        let mut found = Vec::new();
        self.walk(|state, id| {
            let expiry = state.leases.get(&id).and_then(|lease| state.expiry(lease));
            found.push((expiry.unwrap_or(Timestamp::NEVER), id));
        });
        found.sort_unstable();
        found.into_iter().map(|(_, id)| id).collect()
    }

    /// Returns up to `limit` expired leases, ordered by expiry. Those that still exist after
    /// `retry` are returned again. Empty if this member is not the leader.
    ///
    /// The first call after a promotion queues all leases. It takes long if there are many, but
    /// does not block other calls.
    pub fn due(&self, limit: usize, retry: Duration) -> Due {
        self.queue_all();
        let now = self.shared.clock.now();
        let retry_at = now.after(retry);
        let mut due = Due::default();
        let mut state = self.shared.state.lock();
        loop {
            match state.leader() {
                Some(leader) if due.ids.is_empty() || due.term == leader.term => {
                    due.term = leader.term
                }
                // The leases that were found belong to an earlier term.
                _ => return Due::default(),
            }
            if !state.take_expired(now, retry_at, &mut due.ids, limit, STEP) {
                return due;
            }
            MutexGuard::bump(&mut state);
        }
    }

    /// Returns which of these leases are still expired, if this member is still the leader of their
    /// term.
    pub fn expired(&self, due: Due) -> Vec<i64> {
        let now = self.shared.clock.now();
        let state = self.shared.state.lock();
        if state.leader().is_none_or(|leader| leader.term != due.term) {
            return Vec::new();
        }
        let is_expired = |id: &i64| {
            let lease = state.leases.get(id);
            lease.and_then(|lease| state.expiry(lease)).is_some_and(|expiry| expiry <= now)
        };
        due.ids.into_iter().filter(is_expired).collect()
    }

    /// Makes the next call of [`Lessor::due`] return these leases again, as they could not be
    /// revoked.
    pub fn put_back(&self, ids: &[i64]) {
        let mut state = self.shared.state.lock();
        ids.iter().for_each(|id| state.retry_now(*id));
    }

    /// How many checkpoints are due, up to `limit`.
    pub fn count_due_checkpoints(&self, limit: usize) -> usize {
        let now = self.shared.clock.now();
        self.shared.state.lock().due_checkpoints(now).take(limit).count()
    }

    /// Returns up to `limit` leases whose checkpoint is due, with their remaining seconds.
    pub fn due_checkpoints(&self, limit: usize) -> Vec<(i64, i64)> {
        let now = self.shared.clock.now();
        let mut state = self.shared.state.lock();
        std::iter::from_fn(|| state.take_checkpoint(now)).take(limit).collect()
    }

    /// Adds all leases to the expiry queue after a promotion, and sets the expiries of those from
    /// earlier terms.
    fn queue_all(&self) {
        let epoch = {
            let state = self.shared.state.lock();
            match state.leader() {
                Some(leader) if !leader.all_queued => state.epoch(),
                _ => return,
            }
        };
        let now = self.shared.clock.now();
        let (mut count, mut expiries) = (0, Vec::new());
        self.walk(|state, id| {
            count += 1;
            let lease = state.leases.get(&id).filter(|lease| !state.is_queued(lease));
            expiries.extend(lease.and_then(|lease| Some((state.expiry(lease)?, id))));
        });
        expiries.sort_unstable();
        if count >= SPREAD_MIN {
            spread(&mut expiries);
        }
        let mut state = self.shared.state.lock();
        for step in expiries.chunks(STEP) {
            if state.epoch() != epoch {
                return;
            }
            for &(expiry, id) in step {
                // A lease that was renewed meanwhile is queued already.
                if state.leases.get(&id).is_some_and(|lease| !state.is_queued(lease)) {
                    state.set_expiry(id, expiry);
                }
                state.schedule_checkpoint(id, now);
            }
            MutexGuard::bump(&mut state);
        }
        if state.epoch() == epoch {
            state.set_all_queued();
        }
    }

    /// Passes the ids of all leases to `visit`, in order. Locks the state for [`STEP`] leases at a
    /// time.
    fn walk(&self, mut visit: impl FnMut(&State, i64)) {
        let mut from = Bound::Unbounded;
        let mut state = self.shared.state.lock();
        loop {
            let ids = state.leases.range((from, Bound::Unbounded)).map(|(id, _)| *id);
            let mut last = None;
            for id in ids.take(STEP) {
                visit(&state, id);
                last = Some(id);
            }
            match last {
                Some(last) => from = Bound::Excluded(last),
                None => return,
            }
            MutexGuard::bump(&mut state);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};
    use std::sync::mpsc;

    use etcd_storage::{Batch, StorageOptions};

    use super::*;

    #[test]
    fn a_thread_that_waits_for_the_lock_gets_it_after_one_step() {
        const STEPS: usize = 20;
        let directory = tempfile::tempdir().expect("a directory");
        let storage = Storage::open(directory.path(), StorageOptions::default()).expect("opened");
        let (lessor, mut writer) = Lessor::open(&storage, [], Clock::manual()).expect("no leases");
        for id in 1..=STEPS * STEP {
            writer.grant(id as i64, 60, &mut Batch::new()).expect("granted");
        }
        let visited = AtomicUsize::new(0);
        std::thread::scope(|scope| {
            let mut waiters = Vec::new();
            lessor.walk(|_, _| {
                if !visited.fetch_add(1, SeqCst).is_multiple_of(STEP) {
                    return;
                }
                let (sender, thread_path) = mpsc::channel();
                let (state, visited) = (&lessor.shared.state, &visited);
                waiters.push(scope.spawn(move || {
                    sender.send(std::fs::read_link("/proc/thread-self")).expect("sent");
                    let _state = state.lock();
                    visited.load(SeqCst)
                }));
                wait_until_asleep(&thread_path.recv().expect("sent").expect("a path"));
            });
            let served_after = waiters.into_iter().map(|waiter| waiter.join().expect("it ends"));
            let step_ends = (1..=STEPS).map(|step| step * STEP);
            assert_eq!(Vec::from_iter(served_after), Vec::from_iter(step_ends));
        });
    }

    /// Waits until a thread has stopped spinning for a lock. Its path is relative to `/proc`.
    fn wait_until_asleep(thread: &std::path::Path) {
        let status = std::path::Path::new("/proc").join(thread).join("status");
        while !std::fs::read_to_string(&status).expect("it runs").contains("State:\tS") {
            std::thread::yield_now();
        }
    }
}
