//! A copy of the state that outlasts the install of a snapshot.

use std::path::PathBuf;
use std::{fs, io};

use super::FIRST_GENERATION;
use super::directories::Generations;
use crate::descriptors::sync_directory;
use crate::{Error, Storage};

impl Storage {
    /// The directory of [`Storage::keep_copy`]: that of the state, with the extension `kept`. It may not exist.
    pub fn kept_copy(&self) -> PathBuf {
        self.shared.generations.root().with_extension("kept")
    }

    /// Makes a durable [checkpoint](Storage::checkpoint) that [`Storage::open`] can open, in the place of an earlier
    /// one. May block.
    ///
    /// # Errors
    /// `NoSpace` or `Io`.
    pub fn keep_copy(&self) -> Result<(), Error> {
        let (scratch, kept) = (self.scratch_directory("keeping"), self.kept_copy());
        // A failed attempt may have left it.
        let _ = fs::remove_dir_all(&scratch);
        let generations = Generations::open(&scratch)?;
        self.checkpoint(&generations.path(FIRST_GENERATION))?;
        generations.point_to(FIRST_GENERATION)?;
        let replace = || -> io::Result<()> {
            if kept.try_exists()? {
                fs::remove_dir_all(&kept)?;
            }
            fs::rename(&scratch, &kept)?;
            sync_directory(&kept.join(".."))
        };
        replace().map_err(|error| Error::from_io(&kept, &error))
    }
}
