//! The table of revisions at one moment, for reads that last as long as a client takes.

use std::ops::Range;
use std::sync::Arc;

use crate::generation::Generation;
use crate::revisions::Contents;
use crate::{Error, Seek};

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

    /// Scans like [`Storage::scan_with_seeks`](crate::Storage::scan_with_seeks).
    pub fn scan(
        &self,
        range: Range<&[u8]>,
        visit: impl FnMut(&[u8], &[u8]) -> Seek,
    ) -> Result<(), Error> {
        self.generation.record_damage(self.contents.scan(range, visit))
    }
}
