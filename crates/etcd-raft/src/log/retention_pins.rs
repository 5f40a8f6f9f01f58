//! Keeps the log entries that a member needs after the snapshot that it is receiving.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

/// This many bytes of entries are kept after a snapshot of any size, if the disk has room for them.
const MIN_LIMIT_BYTES: u64 = 1 << 30;
/// A member that has installed a snapshot may acknowledge nothing for this long, or for as long as the snapshot took.
const MIN_STALL_TIMEOUT: Duration = Duration::from_secs(10);

/// However short space is, the log may keep this many bytes of entries, and take as many between snapshots.
const MIN_SHARE_BYTES: u64 = 4 << 20;

/// The pins of one log. Indexes start at 0, as openraft's. Cheap to clone; clones share the pins.
///
/// Without pins, a member that installs a snapshot more slowly than the others fill the log would find the entries
/// after it purged, get the next snapshot, and never catch up.
#[derive(Debug, Clone, Default)]
pub(crate) struct RetentionPins {
    shared: Arc<Shared>,
}

#[derive(Debug, Default)]
struct Shared {
    /// Bytes of entries appended since the start.
    appended: AtomicU64,
    /// The size of the state at the last snapshot.
    state_bytes: AtomicU64,
    /// The free space on the log's disk; zero while it is unknown.
    free_bytes: AtomicU64,
    pins: Mutex<Pins>,
}

#[derive(Debug, Default)]
struct Pins {
    next_id: u64,
    /// For snapshots that are made, sent or installed, by the id of the pin.
    in_progress: BTreeMap<u64, Start>,
    /// For members that have installed a snapshot, until they have the entries after it.
    installed: BTreeMap<u64, Installed>,
}

/// The entries that a member needs after it has installed a snapshot.
#[derive(Debug)]
struct Installed {
    start: Start,
    /// The time from taking the snapshot to its installation.
    took: Duration,
    /// The last index that the member is known to have, and since when.
    matched: u64,
    matched_at: Instant,
}

/// The start of pinned entries.
#[derive(Debug, Clone, Copy)]
struct Start {
    /// The index of the last entry in the snapshot.
    after: u64,
    /// [`Shared::appended`] at that time.
    appended: u64,
}

/// Keeps the entries after a snapshot until it is dropped.
#[derive(Debug)]
pub(crate) struct RetentionPin {
    retention_pins: RetentionPins,
    id: u64,
    start: Start,
    created_at: Instant,
}

impl RetentionPins {
    /// Counts the bytes of appended entries.
    pub(crate) fn record_appended(&self, bytes: u64) {
        self.shared.appended.fetch_add(bytes, Ordering::Relaxed);
    }

    pub(crate) fn set_state_bytes(&self, bytes: u64) {
        self.shared.state_bytes.store(bytes, Ordering::Relaxed);
    }

    pub(crate) fn state_bytes(&self) -> u64 {
        self.shared.state_bytes.load(Ordering::Relaxed)
    }

    pub(crate) fn set_free_bytes(&self, bytes: u64) {
        self.shared.free_bytes.store(bytes.max(1), Ordering::Relaxed);
    }

    /// Limits a number of bytes of entries to an eighth of the free space, so that the log leaves a small disk to
    /// the state.
    pub(crate) fn within_free_space(&self, bytes: u64) -> u64 {
        match self.shared.free_bytes.load(Ordering::Relaxed) {
            0 => bytes,
            free => bytes.min((free / 8).max(MIN_SHARE_BYTES)),
        }
    }

    /// The most bytes of entries that are kept after a snapshot. A larger state takes longer to send, but the entries
    /// must leave as much free space as they take. If more are appended, the member gets another snapshot, of which
    /// it has most files.
    fn limit(&self) -> u64 {
        let bytes = self.state_bytes().max(MIN_LIMIT_BYTES);
        match self.shared.free_bytes.load(Ordering::Relaxed) {
            0 => MIN_LIMIT_BYTES,
            free => bytes.min(free.max(MIN_SHARE_BYTES)),
        }
    }

    /// The bytes of entries that were appended since the start.
    pub(crate) fn appended(&self) -> u64 {
        self.shared.appended.load(Ordering::Relaxed)
    }

    /// Whether the log may keep all entries since [`RetentionPins::appended`] had this value.
    pub(crate) fn can_keep_since(&self, appended: u64) -> bool {
        self.appended() - appended <= self.limit()
    }

    /// Keeps the entries after index `after`.
    pub(crate) fn pin(&self, after: u64) -> RetentionPin {
        let start = Start { after, appended: self.appended() };
        let mut pins = self.shared.pins.lock();
        let id = pins.next_id;
        pins.next_id += 1;
        pins.in_progress.insert(id, start);
        RetentionPin { retention_pins: self.clone(), id, start, created_at: Instant::now() }
    }

    /// The index of the first entry to keep; `unpinned` is the one without pins. `matched` returns the last index
    /// that a member is known to have. It returns `None` if the member gets no entries from this one, or was
    /// disconnected for longer than its snapshot took: then another snapshot is cheaper than the entries.
    pub(crate) fn first_kept(
        &self,
        unpinned: u64,
        matched: impl Fn(u64, Duration) -> Option<u64>,
    ) -> u64 {
        let is_affordable = |start: &Start| self.can_keep_since(start.appended);
        let mut first = unpinned;
        let mut pins = self.shared.pins.lock();
        pins.in_progress.retain(|_, start| is_affordable(start));
        for start in pins.in_progress.values() {
            first = first.min(start.after + 1);
        }
        pins.installed.retain(|member, pin| {
            let Some(matched) = matched(*member, pin.took) else { return false };
            if matched > pin.matched {
                (pin.matched, pin.matched_at) = (matched, Instant::now());
            }
            let is_stalled = pin.matched_at.elapsed() > pin.took.max(MIN_STALL_TIMEOUT);
            let next = pin.matched + 1;
            let needs_entries = next < unpinned && is_affordable(&pin.start) && !is_stalled;
            if needs_entries {
                first = first.min(next);
            }
            needs_entries
        });
        first
    }
}

impl RetentionPin {
    /// Must be called when `member` has installed the snapshot. The entries after it are kept until the member has
    /// them, or stalls.
    pub(crate) fn installed_by(self, member: u64) {
        let (start, took) = (self.start, self.created_at.elapsed());
        let installed = Installed { start, took, matched: start.after, matched_at: Instant::now() };
        let mut pins = self.retention_pins.shared.pins.lock();
        if pins.in_progress.contains_key(&self.id) {
            pins.installed.insert(member, installed);
        }
    }
}

impl Drop for RetentionPin {
    fn drop(&mut self) {
        self.retention_pins.shared.pins.lock().in_progress.remove(&self.id);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn all_have(index: u64) -> impl Fn(u64, Duration) -> Option<u64> {
        move |_, _| Some(index)
    }

    #[test]
    fn entries_after_a_snapshot_stay_until_the_member_has_them() {
        let retention_pins = RetentionPins::default();
        assert_eq!(retention_pins.first_kept(90, all_have(0)), 90);
        let pin = retention_pins.pin(40);
        assert_eq!(retention_pins.first_kept(90, all_have(0)), 41);
        assert_eq!(retention_pins.first_kept(30, all_have(0)), 30, "more is kept anyway");
        pin.installed_by(7);
        // The leader has no response from it yet.
        assert_eq!(retention_pins.first_kept(90, all_have(0)), 41);
        assert_eq!(retention_pins.first_kept(90, all_have(60)), 61);
        assert_eq!(retention_pins.first_kept(90, all_have(89)), 90);
        assert_eq!(retention_pins.first_kept(190, all_have(60)), 190, "they were purged");
    }

    #[test]
    fn a_failed_snapshot_pins_nothing() {
        let retention_pins = RetentionPins::default();
        drop(retention_pins.pin(40));
        assert_eq!(retention_pins.first_kept(90, all_have(0)), 90);
    }

    #[test]
    fn a_member_that_gets_no_entries_from_this_one_pins_nothing() {
        let retention_pins = RetentionPins::default();
        retention_pins.pin(40).installed_by(7);
        assert_eq!(retention_pins.first_kept(90, |_, _| None), 90);
    }

    #[test]
    fn a_large_state_pins_up_to_its_size_and_the_free_space() {
        for (state_gib, free_gib, first_kept) in [(30, 50, 41), (4, 50, 90), (30, 4, 90)] {
            let retention_pins = RetentionPins::default();
            retention_pins.set_state_bytes(state_gib << 30);
            retention_pins.set_free_bytes(free_gib << 30);
            let pin = retention_pins.pin(40);
            retention_pins.record_appended(5 << 30);
            assert_eq!(retention_pins.first_kept(90, all_have(0)), first_kept);
            // A purge frees space, but brings no entry back.
            retention_pins.set_free_bytes(50 << 30);
            pin.installed_by(7);
            assert_eq!(retention_pins.first_kept(90, all_have(0)), first_kept);
        }
    }

    #[test]
    fn more_than_the_most_bytes_are_not_pinned() {
        let retention_pins = RetentionPins::default();
        retention_pins.record_appended(5);
        let first = retention_pins.pin(40);
        retention_pins.record_appended(MIN_LIMIT_BYTES);
        assert_eq!(retention_pins.first_kept(90, all_have(0)), 41);
        retention_pins.record_appended(1);
        assert_eq!(retention_pins.first_kept(90, all_have(0)), 90);
        first.installed_by(7);
        let _second = retention_pins.pin(50);
        assert_eq!(retention_pins.first_kept(90, all_have(0)), 51);
    }
}
