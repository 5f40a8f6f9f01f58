//! Finds in the index at which revisions some keys have changed, so that a read of history can skip all others.

use std::collections::BTreeSet;
use std::ops::{ControlFlow, Range};

use crate::read::cursor::STEP_KEYS;
use crate::store::Store;
use crate::{KeyRange, Revision};

/// If the keys have a change in one of this many revisions, a scan fills its page sooner than the index is walked.
const DENSE: u64 = 4;
/// A walk over this many keys of the index costs about as much as a scan of one row.
const KEYS_PER_ROW: u64 = 8;
/// Up to this many changes are listed one by one. With more, their main revisions are read as wholes.
const MAX_CHANGES: usize = 16 << 10;

/// The main revisions before `end` at which the keys have changed.
pub(crate) struct ChangedRevisions {
    revisions: BTreeSet<i64>,
    /// Each of their changes, so that a watcher of one key does not read all of a large delete.
    changes: Option<BTreeSet<Revision>>,
    pub(crate) end: i64,
}

/// What a walk of the index has met.
#[derive(Default)]
struct Walk {
    /// Deleted keys are visited too.
    visited: u64,
    changes: u64,
    bytes: u64,
}

impl Walk {
    /// The cost of reading all pages through the index, in rows of a scan. The walk has visited or skipped `passed` of
    /// the `live` keys, and the others are taken to be like those.
    fn estimate_cost(&self, passed: u64, live: u64, (limit, page_bytes): (usize, usize)) -> u64 {
        let passed = passed.max(self.visited).max(1);
        let expected = |seen: u64| seen.saturating_mul(live.max(passed)) / passed;
        let pages = (expected(self.changes) / limit.max(1) as u64)
            .max(expected(self.bytes) / page_bytes.max(1) as u64);
        (expected(self.changes) * DENSE)
            .max(pages.max(1).saturating_mul(expected(self.visited)) / KEYS_PER_ROW)
    }
}

impl ChangedRevisions {
    /// Finds the first `limit` of them `within` these revisions. Returns `None` if a scan of all rows costs less
    /// than a walk for each page, which has up to `limit` revisions and `page_bytes`.
    /// A compaction may remove some meanwhile, so the caller must check afterwards that the start is still readable.
    pub(crate) fn find(
        store: &Store,
        ranges: &[&KeyRange],
        within: Range<i64>,
        (limit, page_bytes): (usize, usize),
    ) -> Option<ChangedRevisions> {
        let to_scan = (within.end - within.start) as u64;
        let count = |range: &KeyRange| store.index.read().count(range, within.end - 1);
        let counts = ranges.iter().map(|range| count(range)).collect::<Option<Vec<u64>>>()?;
        let (live, mut in_earlier_ranges) = (counts.iter().sum::<u64>(), 0);
        let mut found = ChangedRevisions {
            revisions: BTreeSet::new(),
            changes: Some(BTreeSet::new()),
            end: within.end,
        };
        let mut walk = Walk::default();
        for (range, in_range) in ranges.iter().zip(counts) {
            let mut next = Some(range.start().to_vec());
            while let Some(from) = next.take() {
                let step_end = walk.visited + STEP_KEYS as u64;
                store.index.read().walk_changed(range, &from, within.start, |key, history| {
                    if walk.visited == step_end {
                        next = Some(key.to_vec());
                        return ControlFlow::Break(());
                    }
                    let mut revisions = history.revisions_from(within.start).peekable();
                    let count = revisions.size_hint().0 as u64;
                    let sample = revisions.peek().and_then(|first| history.at(first.main));
                    walk.visited += 1;
                    walk.changes += count;
                    walk.bytes += count * sample.map_or(0, |state| u64::from(state.record_bytes));
                    found.add(revisions, limit.max(1));
                    ControlFlow::Continue(())
                });
                let before =
                    |key: Vec<u8>| KeyRange::Span(range.start().to_vec().into(), key.into());
                let passed = next.clone().map_or(Some(in_range), |key| count(&before(key)))?;
                let cost =
                    walk.estimate_cost(in_earlier_ranges + passed, live, (limit, page_bytes));
                if walk.visited >= STEP_KEYS as u64 && cost > to_scan {
                    return None;
                }
            }
            in_earlier_ranges += in_range;
        }
        Some(found)
    }

    fn add(&mut self, ascending: impl Iterator<Item = Revision>, limit: usize) {
        for revision in ascending {
            if revision.main >= self.end {
                break;
            }
            self.changes.take_if(|changes| changes.insert(revision) && changes.len() > MAX_CHANGES);
            self.revisions.insert(revision.main);
            if self.revisions.len() > limit {
                self.end = self.revisions.pop_last().expect("one was just inserted");
            }
        }
    }

    /// The first revision from this one on that must be read, or one that is not before the end.
    pub(crate) fn next(&self, from: Revision) -> Revision {
        let next = match &self.changes {
            Some(changes) => changes.range(from..).next().copied(),
            None => self.revisions.range(from.main..).next().copied().map(Revision::first_of),
        };
        from.max(next.unwrap_or(Revision::first_of(self.end)))
    }
}
