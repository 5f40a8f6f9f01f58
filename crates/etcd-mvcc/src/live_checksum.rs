//! A checksum of the records that are live at one revision.
//!
//! It is a sum, so the rows can be read in the order of storage, and their CRCs come from the index files. In key order
//! each key of a large store would cost a read from the disk.

use std::ops::ControlFlow;
use std::sync::Arc;

use etcd_storage::{RowSummary, Summaries, crc_summand};

use crate::record::Record;
use crate::revision::RecordKey;
use crate::store::Store;
use crate::{Error, Mvcc};

/// Computes the checksum in steps, while the store may change. It does not depend on past revisions, nor on the order
/// of the changes within a revision.
pub struct LiveChecksum {
    store: Arc<Store>,
    replacements: u64,
    revision: i64,
    summaries: Summaries,
    next_part: usize,
    sum: u64,
}

impl std::fmt::Debug for LiveChecksum {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_struct("LiveChecksum").finish_non_exhaustive()
    }
}

impl Mvcc {
    /// Begins the checksum of the current revision. Does not block.
    pub fn live_checksum(&self) -> LiveChecksum {
        let store = Arc::clone(&self.store);
        let replacements = store.replacements();
        let (revision, storage) = store.current();
        let summaries = storage.internals().summaries();
        LiveChecksum { store, replacements, revision, summaries, next_part: 0, sum: 0 }
    }
}

impl LiveChecksum {
    /// Adds the rows of one file. Returns the checksum if none is left.
    ///
    /// # Errors
    /// `Compacted` if a compaction or a snapshot has passed the revision, `Storage` or `Damaged`.
    pub fn step(&mut self) -> Result<Option<u32>, Error> {
        if self.next_part < self.summaries.parts() {
            self.sum = self.sum.wrapping_add(self.sum_of(self.next_part)?);
            self.next_part += 1;
        }
        // Both are raised before the index loses anything.
        self.store.check_readable(self.revision)?;
        if self.store.replacements() != self.replacements {
            return Err(Error::Compacted);
        }
        let numbers = [self.revision.to_be_bytes(), self.sum.to_be_bytes()];
        Ok((self.next_part == self.summaries.parts())
            .then(|| crc32c::crc32c(numbers.as_flattened())))
    }

    fn sum_of(&self, part: usize) -> Result<u64, Error> {
        let mut sum = 0_u64;
        let mut outcome = Ok(());
        self.summaries.scan(part, |row| {
            outcome = self.summand(row).map(|summand| sum = sum.wrapping_add(summand));
            if outcome.is_ok() { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
        })?;
        outcome.map(|()| sum)
    }

    /// What a record adds to the sum: zero unless it is live.
    fn summand(&self, row: RowSummary<'_>) -> Result<u64, Error> {
        let damaged = |reason| Error::damaged(row.key, reason);
        // A damaged record may name another key, so it is not known whether it is live.
        let crc = row.value_crc().ok_or_else(|| damaged("its value is lost"))?;
        let RecordKey { revision, .. } =
            RecordKey::decode(row.key).ok_or_else(|| damaged("its key is not a revision"))?;
        let Record { key, .. } = Record::parse(row.summary).map_err(damaged)?;
        let state = self.store.index.read().get(key).and_then(|history| history.at(self.revision));
        // A restore that raises the revision leaves a record without a key.
        let is_live = !key.is_empty() && state.is_some_and(|state| state.revision == revision);
        Ok(if is_live { crc_summand(crc) } else { 0 })
    }
}
