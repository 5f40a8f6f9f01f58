//! The table of revisions at one moment, for reads that last as long as a client takes.

use std::ops::{ControlFlow, Range};
use std::sync::Arc;

use etcd_revisions::Contents;

use crate::generation::Generation;
use crate::{Error, Spill};

/// [`Table::Key`](crate::Table::Key) as it was. Its rows stay on disk until this is dropped.
#[derive(Clone)]
pub struct FrozenRevisions {
    generation: Arc<Generation>,
    contents: Contents,
}

impl std::fmt::Debug for FrozenRevisions {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_struct("FrozenRevisions").finish_non_exhaustive()
    }
}

impl FrozenRevisions {
    pub(crate) fn new(generation: Arc<Generation>) -> FrozenRevisions {
        FrozenRevisions { contents: generation.revisions.contents(), generation }
    }

    /// Releases the files that have no row from `first` to `last`, so that they can leave the disk.
    pub fn retain(&mut self, first: &[u8], last: &[u8]) {
        self.contents.retain(first, last);
    }

    /// See [`StorageInternals::lost_rows`](crate::StorageInternals::lost_rows).
    pub fn lost_rows(&self) -> Vec<crate::LostRow> {
        self.contents.lost_rows()
    }

    /// Temporary space on the same disk.
    pub fn spill(&self) -> Spill {
        self.generation.spill.clone()
    }

    /// As [`Storage::scan`](crate::Storage::scan).
    pub fn scan(
        &self,
        range: Range<&[u8]>,
        mut visit: impl FnMut(&[u8], &[u8]) -> ControlFlow<()>,
    ) -> Result<(), Error> {
        let scanned = self.contents.scan(range, |key, value| visit(key, value).into());
        self.generation.record_damage(scanned)
    }

    /// Passes the index and the value of each key to `visit`, until that breaks or a row is missing. Returns the
    /// number of calls. The keys must be distinct and ascending.
    pub fn look_up<const N: usize>(
        &self,
        keys: &[[u8; N]],
        visit: impl FnMut(usize, &[u8]) -> ControlFlow<()>,
    ) -> Result<usize, Error> {
        self.generation.record_damage(self.contents.look_up_sorted(keys, visit))
    }
}
