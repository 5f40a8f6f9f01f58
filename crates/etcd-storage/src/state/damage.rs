//! The damage that reads of a state have found. It costs only the reads that need the lost rows.

use crate::{Error, LostRow, Storage, StorageInternals};

impl Storage {
    /// The first known damage that makes a row of the current state unreadable. It is no longer
    /// reported once the lost rows are deleted. Reads that returned no error were not affected.
    pub fn damage(&self) -> Option<Error> {
        self.generation().damage()
    }
}

impl StorageInternals<'_> {
    /// The live rows that are known to be lost, in key order, as far as their keys are known.
    pub fn lost_rows(&self) -> Vec<LostRow> {
        self.generation().revisions.contents().lost_rows()
    }

    /// Reads the lost rows again, since a disk may fail only for a while.
    pub fn recheck_damage(&self) {
        self.generation().revisions.contents().recheck_losses();
    }

    /// Sets whether this member has the only copy of the rows in the existing files. If so, a
    /// damaged block is recovered in two more ways, which are less reliable than a copy from
    /// another member:
    ///
    /// * If it is small, its checksum corrects a single flipped bit.
    /// * Without an index file, [summaries](StorageInternals::summaries) come from its unverified bytes.
    pub fn set_only_copy(&self, is_only_copy: bool) {
        self.generation().revisions.contents().set_only_copy(is_only_copy);
    }
}
