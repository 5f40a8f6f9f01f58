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
/// The most that it keeps for watchers that lag, with previous values: a few seconds of the largest clusters.
const MAX_BYTES: usize = 512 << 20;
/// For watchers that lag, the cache also keeps at most the capacity of the pool `events` divided by
/// this.
const BUDGET_DIVISOR: usize = 4;
/// A watcher counts as stalled once it has taken nothing for one to two of these periods.
const DEMAND_PERIOD: Duration = Duration::from_secs(1);
/// More revisions than this are freed on another thread, since the applier would wait for it.
const FREED_IN_PLACE: usize = 2 * REVISIONS;

/// Revisions that were published together, ascending and without a gap.
pub(crate) type RevisionBatch = Arc<[Arc<Changes>]>;

/// The newest revisions without a gap, in the batches that were published.
#[derive(Debug, Default)]
pub(crate) struct RecentChanges {
    batches: VecDeque<Cached>,
    revisions: usize,
    bytes: usize,
    bytes_with_previous: usize,
    /// What lagging watchers have asked for in the previous period, and in the current one.
    demands: [Option<Demand>; 2],
}

#[derive(Debug)]
struct Cached {
    batch: RevisionBatch,
    last: i64,
    bytes: usize,
    bytes_with_previous: usize,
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
        let bytes_with_previous = batch.iter().map(|it| it.max_bytes_with_previous()).sum();
        self.revisions += batch.len();
        self.bytes += bytes;
        self.bytes_with_previous += bytes_with_previous;
        self.batches.push_back(Cached { batch, last, bytes, bytes_with_previous });
        let (demanded, limit) = match self.demands {
            [None, None] => (i64::MAX, 0),
            _ => (self.demanded(), MAX_BYTES.min(budget.capacity(Pool::Events) / BUDGET_DIVISOR)),
        };
        self.evict_while(|cache, oldest| {
            (cache.revisions > REVISIONS || cache.bytes > BYTES)
                && (oldest.last < demanded || cache.bytes_with_previous > limit)
        });
    }

    fn evict_while(&mut self, must_go: impl Fn(&RecentChanges, &Cached) -> bool) {
        let (before, mut evicted) = (self.revisions, 0);
        while let Some(oldest) = self.batches.get(evicted).filter(|oldest| must_go(self, oldest)) {
            self.revisions -= oldest.batch.len();
            self.bytes -= oldest.bytes;
            self.bytes_with_previous -= oldest.bytes_with_previous;
            evicted += 1;
        }
        let evicted = self.batches.drain(..evicted);
        if before - self.revisions > FREED_IN_PLACE {
            let evicted = Vec::from_iter(evicted);
            // If there is no further thread, they are freed here.
            let _ = std::thread::Builder::new().name("watch-free".into()).spawn(|| drop(evicted));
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
        self.evict_while(|_, _| true);
        self.demands = [None, None];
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

    /// About how many bytes the cached changes take.
    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    /// The oldest cached revision.
    pub(crate) fn first(&self) -> Option<i64> {
        Some(self.batches.front()?.batch.first()?.revision)
    }
}
