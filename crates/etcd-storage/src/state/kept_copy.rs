//! Copies of the state that outlast the install of a snapshot.

use std::fs;
use std::path::{Path, PathBuf};

use etcd_disk::sync_directory;

use super::FIRST_GENERATION;
use super::directories::Generations;
use crate::{Error, Storage};

/// Why a copy of the state was kept.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum KeepReason {
    /// The state could not be compared with the one that replaced it.
    Uncompared,
    /// The state was known to differ from that of another member.
    Disputed,
}

/// A directory beside the state that [`Storage::open`] can open. Its name has the reason, as in `state.disputed-57`.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct KeptCopy {
    /// The directory.
    pub path: PathBuf,
    /// Why it was kept.
    pub reason: KeepReason,
}

impl KeepReason {
    /// How the extension of the directory begins.
    fn prefix(self) -> &'static str {
        match self {
            KeepReason::Uncompared => "kept-",
            KeepReason::Disputed => "disputed-",
        }
    }
}

impl KeptCopy {
    /// `None` unless `path` has the name of a kept copy.
    pub fn at(path: &Path) -> Option<KeptCopy> {
        let extension = path.extension()?.to_str()?;
        let mut reasons = [KeepReason::Uncompared, KeepReason::Disputed].into_iter();
        let reason = reasons.find(|reason| extension.starts_with(reason.prefix()))?;
        Some(KeptCopy { path: path.to_owned(), reason })
    }

    /// The copies of the state at `state`, by name. An unreadable directory has none. May block.
    pub fn list(state: &Path) -> Vec<KeptCopy> {
        let entries = fs::read_dir(state.with_file_name("")).into_iter().flatten().flatten();
        let mut paths = Vec::from_iter(entries.map(|entry| entry.path()));
        paths.retain(|path| path.file_stem() == state.file_stem());
        paths.sort();
        paths.iter().filter_map(|path| KeptCopy::at(path)).collect()
    }
}

impl Storage {
    /// See [`KeptCopy::list`].
    pub fn kept_copies(&self) -> Vec<KeptCopy> {
        KeptCopy::list(self.shared.generations.root())
    }

    /// Makes a durable [checkpoint](Storage::checkpoint) beside the state, and returns its
    /// directory. `number` identifies the state, so an existing copy with the same reason and
    /// number is reused. May block.
    ///
    /// # Errors
    /// `NoSpace` or `Io`.
    pub fn keep_copy(&self, reason: KeepReason, number: u64) -> Result<PathBuf, Error> {
        let extension = format!("{}{number}", reason.prefix());
        let kept = self.shared.generations.root().with_extension(extension);
        let failed = |error| Error::from_io(&kept, &error);
        if !kept.try_exists().map_err(failed)? {
            let scratch = self.scratch_directory("keeping");
            // A failed attempt may have left it.
            let _ = fs::remove_dir_all(&scratch);
            let generations = Generations::open(&scratch)?;
            self.checkpoint(&generations.path(FIRST_GENERATION))?;
            generations.point_to(FIRST_GENERATION)?;
            fs::rename(&scratch, &kept).map_err(failed)?;
        }
        sync_directory(&kept.join("..")).map_err(failed)?;
        Ok(kept)
    }
}
