//! Finds in the index what each key of a range takes, and how often it was written.

use std::ops::ControlFlow;
use std::sync::Arc;

use crate::index::KeyHistory;
use crate::read::cursor::STEP_KEYS;
use crate::read::reader::Reader;
use crate::record::{self, Record};
use crate::store::Store;
use crate::{Error, KeyRange, Kind, Revision};

/// The most writes that one step counts. They lock the index about as long as [`STEP_KEYS`] keys do.
const STEP_WRITES: u64 = 4096;

/// What one key takes. Bytes are those of stored records.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct KeyUsage {
    /// The length of its record; `None` if it does not exist at the walk's revision.
    pub live_bytes: Option<u32>,
    /// The length of the records that the counted writes have replaced, and of their tombstones.
    pub history_bytes: u64,
    /// The counted puts and deletions.
    pub writes: u64,
}

/// A walk over the keys of a range, also the deleted ones. It locks the index only during a step, and a key with a
/// long history takes several steps.
#[derive(Debug)]
pub struct UsageWalk<'a> {
    store: &'a Arc<Store>,
    range: KeyRange,
    revision: i64,
    /// Invariant: it is not below the compact revision at which the walk began.
    since_revision: i64,
    /// The key at which the next step starts; `None` at the end.
    next_key: Option<Vec<u8>>,
    /// What is known of that key, and its first write that is not yet counted.
    unfinished: Option<(KeyUsage, Revision)>,
}

impl<'a> Reader<'a> {
    /// Begins a walk that sees the keys at `revision`, where zero is the current one. It counts the writes up to
    /// there that come after `since_revision` and after the compact revision.
    ///
    /// # Errors
    /// `Compacted` or `FutureRevision` if the revision cannot be read.
    pub fn usage(
        &self,
        range: KeyRange,
        revision: i64,
        since_revision: i64,
    ) -> Result<UsageWalk<'a>, Error> {
        let revision = self.resolve(revision)?;
        Ok(UsageWalk {
            store: self.store,
            next_key: Some(range.start().to_vec()),
            range,
            revision,
            since_revision: since_revision.max(self.compacted).clamp(0, revision),
            unfinished: None,
        })
    }
}

impl UsageWalk<'_> {
    /// The revision at which the walk sees the keys.
    pub fn revision(&self) -> i64 {
        self.revision
    }

    /// The walk counts the writes after this revision.
    pub fn since_revision(&self) -> i64 {
        self.since_revision
    }

    /// Passes the keys to `visit` in ascending order, until it breaks. Returns the key at which another walk can go
    /// on, or `None` at the end. The index is locked during `visit`. A key whose changes all lie outside the walk's
    /// revisions comes with an empty usage, so that `visit` can bound the work.
    ///
    /// # Errors
    /// `Compacted` if a compaction has passed [`UsageWalk::since_revision`] meanwhile.
    pub fn run(
        mut self,
        mut visit: impl FnMut(&[u8], KeyUsage) -> ControlFlow<()>,
    ) -> Result<Option<Vec<u8>>, Error> {
        while let Some(from) = self.next_key.take() {
            if self.step(&from, &mut visit)?.is_break() {
                break;
            }
        }
        Ok(self.next_key)
    }

    fn step(
        &mut self,
        from: &[u8],
        visit: &mut impl FnMut(&[u8], KeyUsage) -> ControlFlow<()>,
    ) -> Result<ControlFlow<()>, Error> {
        let index = self.store.index.read();
        // A compaction raises the compact revision before it removes anything from the index.
        self.store.check_readable(self.since_revision)?;
        let start = (KeyUsage::default(), Revision::first_of(self.since_revision + 1));
        let mut keys_left = STEP_KEYS;
        let mut writes_left = STEP_WRITES;
        let mut flow = ControlFlow::Continue(());
        index.walk(&self.range, from, |key, history| {
            if keys_left == 0 || flow.is_break() {
                self.next_key = Some(key.to_vec());
                return ControlFlow::Break(());
            }
            keys_left -= 1;
            let (mut usage, first) = self.unfinished.take().unwrap_or(start);
            let revisions = (first, self.revision);
            if let Some(next) = count_writes(key, history, revisions, &mut writes_left, &mut usage)
            {
                self.unfinished = Some((usage, next));
                self.next_key = Some(key.to_vec());
                return ControlFlow::Break(());
            }
            usage.live_bytes = history.at(self.revision).map(|state| state.record_bytes);
            flow = visit(key, usage);
            ControlFlow::Continue(())
        });
        Ok(flow)
    }
}

/// Adds the writes from `first` up to the main revision `last` to `usage`. If `writes_left` runs out, it returns the
/// first write that it has not counted.
fn count_writes(
    key: &[u8],
    history: &KeyHistory,
    (first, last): (Revision, i64),
    writes_left: &mut u64,
    usage: &mut KeyUsage,
) -> Option<Revision> {
    for write in history.writes_from(first) {
        if write.revision.main > last {
            break;
        }
        if *writes_left == 0 {
            return Some(write.revision);
        }
        *writes_left -= 1;
        usage.writes += 1;
        usage.history_bytes += u64::from(write.replaced_bytes);
        if write.kind == Kind::Tombstone {
            usage.history_bytes +=
                u64::from(record::encoded_len(&Record { key, ..Record::default() }));
        }
    }
    None
}
