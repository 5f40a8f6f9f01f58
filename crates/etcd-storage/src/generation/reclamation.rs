//! Decides when files of revisions are rewritten, so that a rewrite fits on the disk.

use std::sync::atomic::Ordering;
use std::time::Duration;

use etcd_disk::free_space::{self, Reserve, SHORT_BYTES};
use etcd_revisions::{IndexedFile, ReclaimPolicy, rewrite_bytes};

use crate::Error;
use crate::generation::Generation;

/// While the member accepts puts, a rewrite leaves this much free space above the level "full".
const BUSY_MARGIN_BYTES: u64 = 2 << 20;
/// The number of obsolete revision files at which a flush is due: only a flush can remove them.
const OBSOLETE_FILES_MAX: usize = 8;
/// How long and how often a defragmentation waits for readers of replaced files, if it needs the space.
const READER_PAUSE: Duration = Duration::from_millis(100);
const READER_PAUSES_MAX: usize = 300;

impl Generation {
    /// See [`StorageInternals::reclaim`](crate::StorageInternals::reclaim).
    pub(crate) fn reclaim(&self) -> Result<bool, Error> {
        self.check_failure()?;
        let _deleting = self.revisions.lock_deletions();
        if self.reclaim_next(ReclaimPolicy::MostDeleted)? {
            return Ok(true);
        }
        let is_worth_a_flush = self.revisions.appender().has_space_to_free();
        Ok(is_worth_a_flush && self.remove_obsolete_files()?)
    }

    /// Whether rewrites should not wait for the next deletion.
    pub(crate) fn is_reclaim_urgent(&self) -> bool {
        self.revisions.contents().is_repairable()
            || free_space::disk(&self.path).is_ok_and(|disk| disk.free < SHORT_BYTES)
    }

    /// Rewrites all files with deleted rows. Fails with `NoSpace` if any did not fit.
    pub(crate) fn reclaim_all(&self) -> Result<(), Error> {
        let _deleting = self.revisions.lock_deletions();
        let mut pauses = 0..READER_PAUSES_MAX;
        loop {
            let has_readers = self.borrowed_bytes() > 0;
            if self.reclaim_next(ReclaimPolicy::AnyDeleted)? {
                continue;
            }
            if !self.revisions.has_reclaimable_rows() {
                return Ok(());
            }
            if !has_readers || pauses.next().is_none() {
                return Err(Error::NoSpace { path: self.path.display().to_string() });
            }
            std::thread::sleep(READER_PAUSE);
        }
    }

    /// See [`StorageInternals::borrowed_bytes`](crate::StorageInternals::borrowed_bytes).
    pub(crate) fn borrowed_bytes(&self) -> u64 {
        self.rewriting_bytes.load(Ordering::Relaxed) + self.revisions.appender().replaced_bytes()
    }

    /// Rewrites one group of files, or removes obsolete ones. Returns whether to call it again. The
    /// caller must hold the lock for deletions.
    pub(crate) fn reclaim_next(&self, mut policy: ReclaimPolicy) -> Result<bool, Error> {
        let (borrowed, disk) = (self.borrowed_bytes(), free_space::disk(&self.path)?);
        let is_short = disk.free < SHORT_BYTES;
        if is_short && self.remove_obsolete_files()? {
            return Ok(true);
        }
        if is_short && policy == ReclaimPolicy::MostDeleted {
            policy = match disk.free < 2 * disk.low_bytes() {
                true => ReclaimPolicy::NearlyFull,
                false => ReclaimPolicy::ShortOfSpace,
            };
        }
        let accepts_puts =
            disk.free + borrowed >= disk.low_bytes() && !self.refuses_puts.load(Ordering::Relaxed);
        let margin = if accepts_puts { disk.full_bytes() + BUSY_MARGIN_BYTES } else { 0 };
        let room = disk.free.checked_sub(margin.max(self.flush_bytes()));
        let Some(room) = room else { return Ok(false) };
        let Some(files) = self.revisions.pick(policy, room)? else { return Ok(false) };
        let bytes = rewrite_bytes(&files);
        // If another program has taken the room meanwhile, the rewrite fails and cleans up.
        let _ = free_space::check(&self.path, bytes, Reserve::None);
        self.rewriting_bytes.store(bytes, Ordering::Relaxed);
        let done = self.rewrite(files, is_short);
        self.rewriting_bytes.store(0, Ordering::Relaxed);
        done
    }

    fn rewrite(&self, files: Vec<IndexedFile>, is_short: bool) -> Result<bool, Error> {
        let rewritten = self.revisions.replace(&files);
        let is_damaged = files.iter().any(IndexedFile::is_damaged);
        // `into_iter` drops the handles: removing a file that is still open would free no space.
        let has_losses = files.into_iter().any(|file| file.has_losses());
        let is_due = self.revisions.appender().obsolete_files() >= OBSOLETE_FILES_MAX;
        if is_due || is_short || is_damaged || rewritten.is_err() {
            self.remove_obsolete_files()?;
        }
        match rewritten {
            Ok(()) => Ok(true),
            // The file stays, and is not picked again until its lost rows are deleted.
            Err(Error::Damaged { .. }) if has_losses => Ok(true),
            Err(Error::NoSpace { path }) => {
                tracing::warn!(path, "no space to rewrite files of revisions without deleted rows");
                Ok(false)
            }
            Err(error) => Err(error),
        }
    }

    /// Flushes if that removes files and fits on the disk. Returns whether it did.
    fn remove_obsolete_files(&self) -> Result<bool, Error> {
        let has_files = self.revisions.appender().obsolete_files() > 0;
        if !has_files || free_space::disk(&self.path)?.free < self.flush_bytes() {
            return Ok(false);
        }
        self.flush().map(|()| true)
    }
}
