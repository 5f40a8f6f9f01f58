//! A cache of the newest revisions, so that watchers that lag need not read storage.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use etcd_budget::{Budget, Pool};
use tokio::time::Instant;

use crate::changes::Changes;

/// What the cache keeps while no watcher lags, in revisions and in bytes.
const REVISIONS: usize = 4096;
const BYTES: usize = 4 << 20;
/// The most that it keeps for watchers that lag: several seconds of the largest clusters.
const MAX_BYTES: usize = 256 << 20;
/// It takes at most one part in so many of what events may take. Previous values can double that.
const BUDGET_DIVISOR: usize = 8;
/// A watcher counts as stalled once it has taken nothing for one to two of these periods.
const DEMAND_PERIOD: Duration = Duration::from_secs(1);
/// A push frees at most so many revisions more than it adds, since the applier waits for it.
const SHRINK_REVISIONS: usize = 1024;

/// Revisions that were published together, ascending and without a gap.
pub(crate) type RevisionBatch = Arc<[Arc<Changes>]>;

/// The newest revisions without a gap, in the batches that were published.
#[derive(Debug, Default)]
pub(crate) struct RecentChanges {
    batches: VecDeque<Cached>,
    revisions: usize,
    bytes: usize,
    /// What lagging watchers have asked for in the previous period, and in the current one.
    demands: [Option<Demand>; 2],
}

#[derive(Debug)]
struct Cached {
    batch: RevisionBatch,
    last: i64,
    bytes: usize,
}

/// The oldest revision that was asked for in a period.
#[derive(Debug, Clone, Copy)]
struct Demand {
    since: Instant,
    revision: i64,
}

/// The changes from some revision on.
#[derive(Debug, Default)]
pub(crate) struct Tail {
    /// The first batch may begin before that revision.
    pub(crate) batches: Vec<RevisionBatch>,
    pub(crate) revisions: usize,
    pub(crate) bytes: usize,
    /// The revision after the last batch.
    pub(crate) end: i64,
}

impl RecentChanges {
    /// Adds the newest revisions.
    pub(crate) fn push(&mut self, batch: RevisionBatch, budget: &Budget) {
        let Some(last) = batch.last().map(|changes| changes.revision) else { return };
        let bytes = batch.iter().map(|changes| changes.byte_size).sum();
        let least = self.revisions.saturating_sub(SHRINK_REVISIONS);
        self.revisions += batch.len();
        self.bytes += bytes;
        self.batches.push_back(Cached { batch, last, bytes });
        let (demanded, limit) = match self.demands {
            [None, None] if least <= REVISIONS => (i64::MAX, 0),
            _ => (self.demanded(), MAX_BYTES.min(budget.capacity(Pool::Events) / BUDGET_DIVISOR)),
        };
        while self.revisions > REVISIONS || self.bytes > BYTES {
            let may_stay = |oldest: &Cached| oldest.last >= demanded || self.revisions <= least;
            if self.bytes <= limit && self.batches.front().is_some_and(may_stay) {
                break;
            }
            let Some(oldest) = self.batches.pop_front() else { break };
            self.revisions -= oldest.batch.len();
            self.bytes -= oldest.bytes;
        }
    }

    /// Keeps the revisions from `revision` on for a moment, if memory allows it.
    pub(crate) fn keep_from(&mut self, revision: i64) {
        let now = Instant::now();
        match &mut self.demands {
            [_, Some(current)] if now < current.since + DEMAND_PERIOD => {
                current.revision = current.revision.min(revision);
            }
            [previous, current] => *previous = current.replace(Demand { since: now, revision }),
        }
    }

    /// The oldest revision that is still asked for.
    fn demanded(&mut self) -> i64 {
        let now = Instant::now();
        for demand in &mut self.demands {
            demand.take_if(|demand| now >= demand.since + 2 * DEMAND_PERIOD);
        }
        self.demands.iter().flatten().map(|demand| demand.revision).min().unwrap_or(i64::MAX)
    }

    pub(crate) fn clear(&mut self) {
        *self = RecentChanges::default();
    }

    /// The cached changes from revision `from` on, which must not be older than the [first](Self::first). They end
    /// after some thousand revisions, or with `newest`.
    pub(crate) fn tail(&self, from: i64, newest: i64) -> Tail {
        let mut tail = Tail { end: newest + 1, ..Tail::default() };
        for cached in self.batches.range(self.batches.partition_point(|it| it.last < from)..) {
            if tail.revisions >= REVISIONS {
                break;
            }
            tail.revisions += cached.batch.len();
            tail.bytes += cached.bytes;
            tail.batches.push(Arc::clone(&cached.batch));
            tail.end = cached.last + 1;
        }
        tail
    }

    /// The oldest cached revision.
    pub(crate) fn first(&self) -> Option<i64> {
        Some(self.batches.front()?.batch.first()?.revision)
    }
}
