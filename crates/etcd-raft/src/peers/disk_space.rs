//! Free disk space of the members.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::Instant;

/// For this long after the leader has refused a command for lack of space, dropped commands are
/// attributed to that lack.
const REFUSAL_LIFETIME: Duration = Duration::from_secs(5);

/// The `context` of a heartbeat's response if the member has too little space to lead.
const LOW: &[u8] = &[1];

/// The free space on a member's disks.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
pub enum DiskSpace {
    /// Only a reserve is left. The member takes only a few more entries from a leader.
    Full,
    /// A leader takes no commands that need space ([`StateMachine::needs_disk_space`]).
    ///
    /// [`StateMachine::needs_disk_space`]: crate::StateMachine::needs_disk_space
    Low,
    /// There are no restrictions.
    #[default]
    Enough,
}

/// The free disk space of this member and of the others. Cheap to clone.
#[derive(Clone, Default)]
pub(crate) struct DiskSpaces {
    shared: Arc<Shared>,
}

#[derive(Default)]
struct Shared {
    own: watch::Sender<DiskSpace>,
    allowance: Mutex<Allowance>,
    /// The other members with too little space to lead.
    others: Mutex<BTreeSet<u64>>,
    /// When the leader, this member or another, last refused a command for lack of space.
    refused: Mutex<Option<Instant>>,
}

/// The bytes of entries that a member still accepts while its disk is full. Without them, a cluster
/// whose disks are all full could not commit the entries that free space.
#[derive(Default)]
struct Allowance {
    /// The free bytes at the last measurement. A quarter of them is allowed.
    free: Option<u64>,
    taken: u64,
}

impl DiskSpaces {
    pub(crate) fn own(&self) -> DiskSpace {
        *self.shared.own.borrow()
    }

    pub(crate) fn set_own(&self, space: DiskSpace) {
        self.shared.own.send_replace(space);
    }

    /// Records the free bytes. Unless the disk is full, the whole allowance is available again.
    pub(crate) fn set_free_bytes(&self, bytes: u64) {
        let mut allowance = self.shared.allowance.lock();
        allowance.free = Some(bytes);
        if self.own() != DiskSpace::Full {
            allowance.taken = 0;
        }
    }

    pub(crate) fn free_bytes(&self) -> Option<u64> {
        self.shared.allowance.lock().free
    }

    /// Whether this member may append entries of this length. If so, and the disk is full, they are
    /// deducted from the allowance.
    pub(crate) fn admit(&self, bytes: impl FnOnce() -> usize) -> bool {
        self.own() != DiskSpace::Full
            || match bytes() {
                0 => true,
                bytes => self.take_allowance(bytes),
            }
    }

    fn take_allowance(&self, bytes: usize) -> bool {
        let mut allowance = self.shared.allowance.lock();
        let fits = allowance.taken + bytes as u64 <= allowance.free.unwrap_or(0) / 4;
        allowance.taken += if fits { bytes as u64 } else { 0 };
        fits
    }

    /// Waits until the entries are [admitted](DiskSpaces::admit). Each measurement tries again.
    pub(crate) async fn wait_for_space(&self, bytes: impl Fn() -> usize) {
        let mut own = self.shared.own.subscribe();
        while !self.admit(&bytes) && own.changed().await.is_ok() {}
    }

    /// The `context` of a heartbeat's response.
    pub(crate) fn to_wire(&self) -> Bytes {
        if self.own() == DiskSpace::Enough { Bytes::new() } else { Bytes::from_static(LOW) }
    }

    /// Notes the `context` of another member's response.
    pub(crate) fn record(&self, member: u64, context: &[u8]) {
        let mut others = self.shared.others.lock();
        if context == LOW {
            others.insert(member);
        } else {
            others.remove(&member);
        }
    }

    /// Whether another member has enough space to lead, as far as this one knows.
    pub(crate) fn may_lead(&self, member: u64) -> bool {
        !self.shared.others.lock().contains(&member)
    }

    /// Notes that the leader refused a command for lack of space.
    pub(crate) fn record_refusal(&self) {
        *self.shared.refused.lock() = Some(Instant::now());
    }

    /// Whether the leader has recently refused a command for lack of space.
    pub(crate) fn has_recent_refusal(&self) -> bool {
        self.shared.refused.lock().is_some_and(|refused| refused.elapsed() < REFUSAL_LIFETIME)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_allowance_of_a_full_disk_returns_with_free_space_but_is_spent_once() {
        let spaces = DiskSpaces::default();
        spaces.set_own(DiskSpace::Full);
        for (free, is_taken) in [(0, false), (400, true), (400, false), (800, true)] {
            spaces.set_free_bytes(free);
            assert_eq!(spaces.take_allowance(100), is_taken);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_response_tells_whether_a_member_has_space_to_lead() {
        let (leader, follower) = (DiskSpaces::default(), DiskSpaces::default());
        for (space, may_lead) in [
            (DiskSpace::Enough, true),
            (DiskSpace::Low, false),
            (DiskSpace::Full, false),
            (DiskSpace::Enough, true),
        ] {
            follower.set_own(space);
            leader.record(7, &follower.to_wire());
            assert_eq!((leader.may_lead(7), leader.may_lead(8)), (may_lead, true), "{space:?}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn entries_wait_while_the_disk_is_full() {
        let disk_spaces = DiskSpaces::default();
        disk_spaces.wait_for_space(|| 1).await;
        disk_spaces.set_own(DiskSpace::Full);
        let waiting = tokio::spawn({
            let disk_spaces = disk_spaces.clone();
            async move { disk_spaces.wait_for_space(|| 1).await }
        });
        tokio::time::sleep(Duration::from_secs(60)).await;
        assert!(!waiting.is_finished());
        disk_spaces.set_own(DiskSpace::Low);
        waiting.await.expect("there is space again");
    }

    #[tokio::test(start_paused = true)]
    async fn a_refusal_is_recent_for_its_lifetime() {
        let disk_spaces = DiskSpaces::default();
        assert!(!disk_spaces.has_recent_refusal());
        disk_spaces.record_refusal();
        assert!(disk_spaces.has_recent_refusal());
        tokio::time::advance(REFUSAL_LIFETIME).await;
        assert!(!disk_spaces.has_recent_refusal());
    }
}
