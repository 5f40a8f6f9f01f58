//! Keeps the index files up with the revision files.

use etcd_disk::free_space;
use etcd_revisions::{IndexPart, IndexedFile};

use crate::Error;
use crate::generation::Generation;

impl Generation {
    /// Completes the index file of a file, if there is a summarizer.
    pub(crate) fn write_index(&self, file: &IndexedFile) -> Result<(), Error> {
        let Some(part) = self.build_index(file)? else { return Ok(()) };
        self.unless_obsolete(file, || file.write_index(&part))
    }

    /// Completes the index files of the newest files that fit into `budget_bytes` of rows. The caller
    /// must hold the lock for flushes. After a failure the [`Maintainer`](crate::Maintainer) tries again.
    pub(crate) fn index_newest(&self, mut budget_bytes: u32) {
        for file in self.revisions.contents().files().rev() {
            let Some(left) = budget_bytes.checked_sub(file.unindexed_bytes()) else { continue };
            budget_bytes = left;
            if file.can_extend_index()
                && let Ok(Some(part)) = self.build_index(file)
            {
                let _ = file.write_index(&part);
            }
        }
    }

    fn build_index(&self, file: &IndexedFile) -> Result<Option<IndexPart>, Error> {
        let Some(summarize) = self.revisions.summarizer.get() else { return Ok(None) };
        let Some(part) = file.build_index(*summarize)? else { return Ok(None) };
        match free_space::has_spare(&self.path, part.encoded.len() as u64)? {
            true => Ok(Some(part)),
            false => Err(Error::NoSpace { path: self.path.display().to_string() }),
        }
    }
}
