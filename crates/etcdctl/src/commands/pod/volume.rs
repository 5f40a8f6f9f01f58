//! The member's data directory, and the files beside it.

use std::fs;
use std::io::{self, ErrorKind};
use std::path::PathBuf;

use etcd_cli::Failure;

use crate::Result;
use crate::log::log;

pub(super) struct Volume {
    pub(super) data_dir: PathBuf,
}

impl Volume {
    /// A directory that cannot be read may have data.
    pub(super) fn has_data(&self) -> bool {
        self.data_dir.join("member").try_exists().unwrap_or(true)
    }

    /// Whether the data are from a founding that may have been interrupted.
    pub(super) fn is_founding(&self) -> bool {
        self.founding_mark().exists()
    }

    pub(super) fn mark_founding(&self, is_founding: bool) -> Result {
        let path = self.founding_mark();
        let written = match is_founding {
            true => fs::File::create(&path).and_then(|file| file.sync_all()),
            false => unless_missing(fs::remove_file(&path)),
        };
        written.map_err(|error| Failure::io("write", &path, &error))
    }

    /// Renames the data of a removed member. They replace those of the removal before.
    pub(super) fn set_aside(&self) -> Result {
        if !self.has_data() {
            return Ok(());
        }
        let kept = self.data_dir.with_extension("removed");
        let moved = unless_missing(fs::remove_dir_all(&kept))
            .and_then(|()| fs::rename(&self.data_dir, &kept));
        moved.map_err(|error| Failure::io("rename", &self.data_dir, &error))?;
        let message = "this member was removed from the cluster; its data are set aside";
        log("warn", message, &[("path", &kept.to_string_lossy())]);
        Ok(())
    }

    fn founding_mark(&self) -> PathBuf {
        self.data_dir.with_extension("founding")
    }
}

fn unless_missing(removed: io::Result<()>) -> io::Result<()> {
    removed.or_else(|error| if error.kind() == ErrorKind::NotFound { Ok(()) } else { Err(error) })
}
