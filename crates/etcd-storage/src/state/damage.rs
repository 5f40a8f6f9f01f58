//! The damage that reads of a state have found. It costs only the reads that need the lost rows.

use crate::{Error, LostRow, Storage};

impl Storage {
    /// The first known damage of the current state that costs any row. It ends when the lost rows are
    /// deleted. Reads that returned no error were not affected.
    pub fn damage(&self) -> Option<Error> {
        self.generation().damage()
    }

    /// The live rows that are known to be lost, in key order, as far as their keys are known.
    pub fn lost_rows(&self) -> Vec<LostRow> {
        self.generation().revisions.contents().lost_rows()
    }

    /// Reads the lost rows again, since a disk may fail only for a while.
    pub fn recheck_damage(&self) {
        self.generation().revisions.contents().recheck_losses();
    }

    /// Sets whether no other member has the rows of the files that exist now. Then a damaged block
    /// gets two more chances, which a copy from elsewhere would beat:
    ///
    /// * If it is small, its checksum corrects a single flipped bit.
    /// * Without an index file, [summaries](Storage::summaries) come from its unverified bytes.
    pub fn set_only_copy(&self, is_only_copy: bool) {
        self.generation().revisions.contents().set_only_copy(is_only_copy);
    }
}
