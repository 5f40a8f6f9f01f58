//! Who has led, as this member has seen it since its start. These records keep leadership from moving in circles.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use tokio::time::Instant;

#[derive(Default)]
pub(super) struct Tenures {
    /// A tenure of less than this is short.
    long: Duration,
    current: Option<(u64, Instant)>,
    pub(super) previous: Option<u64>,
    /// How many of each voter's last tenures were short in a row. A leader that crashes loses its own count, so every
    /// member counts for all.
    short: BTreeMap<u64, usize>,
    /// The terms in a row in which this member was elected, but got no response of a quorum.
    pub(super) failed_terms: u32,
    /// When a transfer of this member last failed.
    pub(super) failed_transfer_at: Option<Instant>,
    last_apply_lag: Option<ApplyLag>,
}

/// This member has handed over because its apply lagged.
struct ApplyLag {
    at: Instant,
    applied: u64,
    earlier: u32,
}

impl Tenures {
    pub(super) fn new(long: Duration) -> Tenures {
        Tenures { long, ..Tenures::default() }
    }

    pub(super) fn observe(&mut self, now: Instant, leader: u64, voters: &BTreeSet<u64>) {
        if let Some((previous, since)) = self.current.take_if(|(id, _)| *id != leader) {
            self.previous = Some(previous);
            let short = self.short.remove(&previous).unwrap_or(0);
            if now - since < self.long {
                self.short.insert(previous, short.saturating_add(1));
            }
        }
        self.current.get_or_insert((leader, now));
        self.short.retain(|id, _| voters.contains(id));
    }

    pub(super) fn short_tenures(&self, member: u64) -> usize {
        self.short.get(&member).copied().unwrap_or(0)
    }

    pub(super) fn record_apply_lag(&mut self, now: Instant, applied: u64) {
        let earlier = self.apply_lags(now, applied);
        self.last_apply_lag = Some(ApplyLag { at: now, applied, earlier });
    }

    /// How often this member has recently handed over for an apply that turned out to be slow, not
    /// stuck.
    pub(super) fn apply_lags(&self, now: Instant, applied: u64) -> u32 {
        let last = self.last_apply_lag.as_ref().filter(|last| now - last.at < self.long);
        last.map_or(0, |last| last.earlier.saturating_add(u32::from(applied > last.applied)))
    }
}
