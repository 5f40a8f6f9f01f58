//! The rows of revisions without their values.

use std::ops::ControlFlow;
use std::sync::Arc;

use etcd_revisions::{Contents, RowSummary};

use crate::Error;
use crate::generation::Generation;

/// The rows that [`Table::Key`](crate::Table::Key) had at one moment, in parts that several threads
/// can read. See [`StorageInternals::summaries`](crate::StorageInternals::summaries).
pub struct Summaries {
    pub(crate) contents: Contents,
    pub(crate) generation: Arc<Generation>,
}

impl Summaries {
    /// The number of parts. All rows of a part come after those of the parts before it.
    pub fn parts(&self) -> usize {
        self.contents.closed.len() + 1
    }

    /// Passes the rows of a part to `visit` in key order, until it breaks. Reads values only where
    /// there is no usable index file.
    ///
    /// # Panics
    /// If there is no such part.
    pub fn scan(
        &self,
        part: usize,
        visit: impl FnMut(RowSummary<'_>) -> ControlFlow<()>,
    ) -> Result<(), Error> {
        assert!(part < self.parts(), "there is no part {part}");
        self.generation.record_damage(self.contents.scan_summaries(part, visit))
    }
}
