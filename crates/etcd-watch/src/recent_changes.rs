//! A cache of the newest revisions, so that watchers that lag a little need not read storage.

use std::collections::VecDeque;
use std::sync::Arc;

use crate::changes::Changes;

/// The capacity of the cache, in revisions and in bytes.
const REVISIONS: usize = 4096;
const BYTES: usize = 4 << 20;

/// Revisions that were published together, ascending and without a gap.
pub(crate) type RevisionBatch = Arc<[Arc<Changes>]>;

/// The newest revisions without a gap, in the batches that were published.
#[derive(Debug, Default)]
pub(crate) struct RecentChanges {
    batches: VecDeque<RevisionBatch>,
    revisions: usize,
    bytes: usize,
}

/// The changes from some revision on.
#[derive(Debug, Default)]
pub(crate) struct Tail {
    /// The first batch may begin before that revision.
    pub(crate) batches: Vec<RevisionBatch>,
    pub(crate) revisions: usize,
    pub(crate) bytes: usize,
}

impl RecentChanges {
    /// Adds the newest revisions.
    pub(crate) fn push(&mut self, batch: RevisionBatch) {
        self.revisions += batch.len();
        self.bytes += byte_size(&batch);
        self.batches.push_back(batch);
        while self.revisions > REVISIONS || self.bytes > BYTES {
            let Some(oldest) = self.batches.pop_front() else { break };
            self.revisions -= oldest.len();
            self.bytes -= byte_size(&oldest);
        }
    }

    pub(crate) fn clear(&mut self) {
        *self = RecentChanges::default();
    }

    /// The cached changes from revision `from` on. The result is empty if `from` is above `newest`,
    /// and `None` if `from` is no longer cached.
    pub(crate) fn tail(&self, from: i64, newest: i64) -> Option<Tail> {
        let mut tail = Tail::default();
        if from > newest {
            return Some(tail);
        }
        for batch in self.batches.iter().rev() {
            tail.revisions += batch.len();
            tail.bytes += byte_size(batch);
            tail.batches.push(Arc::clone(batch));
            if batch.first().is_some_and(|first| first.revision <= from) {
                tail.batches.reverse();
                return Some(tail);
            }
        }
        None
    }

    /// The oldest cached revision.
    pub(crate) fn first(&self) -> Option<i64> {
        Some(self.batches.front()?.first()?.revision)
    }
}

fn byte_size(batch: &RevisionBatch) -> usize {
    batch.iter().map(|changes| changes.byte_size).sum()
}
