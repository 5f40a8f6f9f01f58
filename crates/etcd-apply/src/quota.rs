//! The storage quota of this member.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};

use etcd_storage::Storage;
use tokio::sync::Notify;

/// The quota when none is configured, in bytes (etcd: 2 GiB).
const DEFAULT_BYTES: i64 = 2 << 30;
/// The storage is measured again whenever the quota divided by this number has been committed, as
/// the size of a commit is only known approximately.
const MEASUREMENTS_PER_QUOTA: u64 = 64;

/// The storage is nearly full when less than the quota divided by this is left. A prefix may then keep as much history.
const HISTORY_DIVISOR: u64 = 10;

/// The quota and about how much of the storage is in use. It is cheap to clone.
///
/// Storages with the same contents differ in size between members. So the quota must not decide what a
/// command changes. It only decides whether the member proposes a client's command, and whether it proposes a
/// NOSPACE alarm.
#[derive(Debug, Clone)]
pub struct Quota {
    shared: Arc<Shared>,
}

#[derive(Debug)]
struct Shared {
    storage: Storage,
    /// The quota in bytes; negative for no limit.
    limit: AtomicI64,
    /// The last measured size plus everything committed since, in bytes.
    used: AtomicU64,
    /// The size is measured again once `used` reaches this, in bytes.
    measure_at: AtomicU64,
    overrun: Notify,
}

impl Quota {
    /// A quota without a limit.
    pub(crate) fn new(storage: Storage) -> Quota {
        let (limit, used, measure_at) = (AtomicI64::new(-1), AtomicU64::new(0), AtomicU64::new(0));
        Quota {
            shared: Arc::new(Shared { storage, limit, used, measure_at, overrun: Notify::new() }),
        }
    }

    /// Sets the quota to the value of `--quota-backend-bytes`: zero means etcd's default, and a
    /// negative value no limit.
    pub fn limit_to(&self, configured_bytes: i64) {
        let limit = if configured_bytes == 0 { DEFAULT_BYTES } else { configured_bytes };
        self.shared.limit.store(limit, Ordering::Relaxed);
    }

    /// The quota in bytes, as status responses report it; negative for no limit.
    pub fn limit_bytes(&self) -> i64 {
        self.shared.limit.load(Ordering::Relaxed)
    }

    /// Whether the storage stays below the quota with `cost` more bytes. Always true for zero.
    pub fn has_room(&self, cost: u64) -> bool {
        self.has_room_with(cost, || self.shared.storage.sizes().in_use)
    }

    /// The history with which a limited prefix still takes puts while the storage is nearly full. `None` without a quota.
    pub fn max_history_bytes(&self) -> Option<u64> {
        Some(u64::try_from(self.limit_bytes()).ok()? / HISTORY_DIVISOR)
    }

    /// Whether nine tenths of the quota are used.
    /// `more_bytes` count as stored.
    pub fn is_nearly_full(&self, more_bytes: u64) -> bool {
        self.max_history_bytes().is_some_and(|tenth| !self.has_room(tenth + more_bytes))
    }

    /// Completes once a command was applied that exceeds the quota while no NOSPACE alarm was active.
    pub async fn overrun(&self) {
        self.shared.overrun.notified().await;
    }

    /// Completes a call of [`Quota::overrun`]: the one that waits, or the next one.
    pub(crate) fn report_overrun(&self) {
        self.shared.overrun.notify_one();
    }

    /// Adds the size of a committed batch.
    pub(crate) fn count(&self, bytes: usize) {
        let bytes = u64::try_from(bytes).expect("a length fits 64 bits");
        self.shared.used.fetch_add(bytes, Ordering::Relaxed);
    }

    /// Makes the next check measure the storage. Must be called when a snapshot has replaced its
    /// contents.
    pub(crate) fn invalidate(&self) {
        self.shared.measure_at.store(0, Ordering::Relaxed);
    }

    /// Implements [`Quota::has_room`]. Returns `false` only after a measurement.
    fn has_room_with(&self, cost: u64, measure: impl FnOnce() -> u64) -> bool {
        let Ok(limit) = u64::try_from(self.limit_bytes()) else { return true };
        if cost == 0 {
            return true;
        }
        let Shared { used, measure_at, .. } = &*self.shared;
        let fits = |before: u64| before.saturating_add(cost) < limit;
        let before = used.load(Ordering::Relaxed);
        if before < measure_at.load(Ordering::Relaxed) && fits(before) {
            return true;
        }
        let measured = measure();
        // If something was committed meanwhile, the measurement may lack it, and the next call measures
        // again.
        let (set, seen) = (Ordering::Relaxed, Ordering::Relaxed);
        if used.compare_exchange(before, measured, set, seen).is_ok() {
            measure_at
                .store(measured.saturating_add(limit / MEASUREMENTS_PER_QUOTA), Ordering::Relaxed);
        }
        fits(measured)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use etcd_storage::StorageOptions;

    fn with_quota(configured_bytes: i64, check: impl FnOnce(Quota)) {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let storage = Storage::open(&directory.path().join("state"), StorageOptions::default());
        let quota = Quota::new(storage.expect("an empty storage"));
        quota.limit_to(configured_bytes);
        check(quota);
    }

    fn never() -> u64 {
        unreachable!("the estimate is below the quota, so nothing is measured")
    }

    #[test]
    fn committed_bytes_are_added_until_the_next_measurement() {
        with_quota(6400, |quota| {
            assert!(quota.has_room_with(10, || 50), "measured at first");
            quota.count(40);
            assert!(quota.has_room_with(6309, never), "6399 of 6400");
            assert!(!quota.has_room_with(6310, || 90), "a refusal follows a measurement");
            assert!(quota.has_room_with(6310, || 20), "space was freed");
            quota.count(99);
            assert!(quota.has_room_with(1, never));
            quota.count(1);
            assert!(quota.has_room_with(1, || 120), "a part of the quota has been written since");
            quota.invalidate();
            assert!(!quota.has_room_with(1, || 6399), "the storage is measured again");
        });
    }

    #[test]
    fn a_quota_of_zero_is_the_default_and_a_negative_one_is_no_limit() {
        with_quota(0, |quota| {
            assert_eq!(quota.limit_bytes(), 2 << 30);
            assert!(quota.has_room_with(1, || (2 << 30) - 2));
            assert!(!quota.has_room_with(2, || (2 << 30) - 2));
        });
        with_quota(-7, |quota| {
            assert_eq!(quota.limit_bytes(), -7);
            assert!(quota.has_room_with(u64::MAX, never));
        });
    }

    #[test]
    fn requests_without_a_cost_are_accepted_over_the_quota() {
        with_quota(1, |quota| {
            assert!(quota.has_room(0));
            assert!(!quota.has_room(1));
        });
    }
}
