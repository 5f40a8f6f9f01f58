//! Who advances and who does not, counted in periodic checks: this member's syncs and applies, and its followers.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::Instant;

use super::interface::{Peer, View};
use super::quorum::Quorum;

pub(super) const CHECKS_PER_TIMEOUT: u32 = 4;
/// The followers are sampled at every other check.
pub(super) const CHECKS_PER_SAMPLE: u32 = 2;

#[derive(Default)]
pub(super) struct ProgressChecks {
    /// The leader's synced index while later entries wait, and the checks since it was first seen.
    unsynced: Option<(u64, u32)>,
    pub(super) backlog: Option<Backlog>,
    /// The time and the commit index of the last sample.
    sample: Option<(Instant, u64)>,
    /// The samples in a row that each follower has passed.
    passed: BTreeMap<u64, u32>,
}

/// A committed entry that this member has not applied.
#[derive(Clone, Copy)]
pub(super) struct Backlog {
    pub(super) index: u64,
    /// The checks since it was first seen.
    pub(super) checks: u32,
    /// How many of them passed until another voter had applied it.
    pub(super) others_took: Option<u32>,
}

impl ProgressChecks {
    pub(super) fn check(&mut self, view: &View, quorum: &Quorum) {
        self.unsynced = match self.unsynced {
            Some((synced, checks)) if synced == view.synced => Some((synced, checks + 1)),
            _ => (view.leads && view.last_index > view.synced).then_some((view.synced, 0)),
        };
        self.backlog = match self.backlog.filter(|it| it.index > view.applied) {
            Some(Backlog { index, checks, others_took }) => {
                let has_applied = |id| quorum.follower(id).is_some_and(|it| it.applied >= index);
                let is_overtaken = view.other_voters().any(|(id, _)| has_applied(id));
                let checks = checks.saturating_add(1);
                let others_took = others_took.or(is_overtaken.then_some(checks));
                Some(Backlog { index, checks, others_took })
            }
            None if view.committed > view.applied => {
                Some(Backlog { index: view.committed, checks: 0, others_took: None })
            }
            None => None,
        };
    }

    /// For how many checks the leader's current write to its log has lasted.
    pub(super) fn write_checks(&self) -> u32 {
        self.unsynced.map_or(0, |(_, checks)| checks)
    }

    /// A follower keeps up while it stays connected, answers within `timeout`, has disk space, and has at each sample
    /// what was committed at the one before.
    pub(super) fn sample(&mut self, now: Instant, view: &View, quorum: &Quorum, timeout: Duration) {
        let Some((previous, committed)) = self.sample.replace((now, view.committed)) else {
            return;
        };
        let keeps_up = |(id, peer): &(&u64, &Peer)| {
            peer.matched >= committed.max(1)
                && quorum.follower(**id).is_some_and(|it| now - it.sent < timeout)
                && peer.connected_since.is_some_and(|since| since < previous)
                && peer.is_reachable
                && peer.has_disk_space
        };
        let passed = |id| self.passed.get(id).map_or(1, |count| count.saturating_add(1));
        self.passed = view.peers.iter().filter(keeps_up).map(|(id, _)| (*id, passed(id))).collect();
    }

    /// Whether a follower has passed the last sample, and all of this many election timeouts.
    pub(super) fn has_kept_up(&self, member: u64, timeouts: u32) -> bool {
        let samples = timeouts * CHECKS_PER_TIMEOUT / CHECKS_PER_SAMPLE;
        self.passed.get(&member).is_some_and(|passed| *passed >= samples)
    }
}
