//! The member's data directory, and the files beside it.

use std::fs;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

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
        mark(&self.founding_mark(), is_founding)
    }

    /// Whether authentication was seen to be on with these data.
    pub(super) fn is_protected(&self) -> bool {
        self.protected_mark().exists()
    }

    pub(super) fn mark_protected(&self, is_protected: bool) -> Result {
        mark(&self.protected_mark(), is_protected)
    }

    /// The peer URL that a pod has recorded for these data. Without one, it returns the peer URLs
    /// of all members from `member/peers`, which a member that has always been alone does not
    /// write.
    pub(super) fn peer_urls(&self) -> Vec<String> {
        let files = [self.peer_url_file(), self.data_dir.join("member/peers")];
        let text =
            files.iter().find_map(|it| fs::read_to_string(it).ok().filter(|it| !it.is_empty()));
        text.iter().flat_map(|text| text.split_terminator([',', '\n'])).map(str::to_owned).collect()
    }

    pub(super) fn record_peer_url(&self, url: &str) -> Result {
        let path = self.peer_url_file();
        if fs::read_to_string(&path).is_ok_and(|recorded| recorded == url) {
            return Ok(());
        }
        let written = fs::write(&path, url).and_then(|()| fs::File::open(&path)?.sync_all());
        written.map_err(|error| Failure::io("write", &path, &error))
    }

    /// Renames the data. They replace those that were set aside before.
    pub(super) fn set_aside(&self, reason: &str) -> Result {
        if !self.has_data() {
            return Ok(());
        }
        let kept = self.data_dir.with_extension("removed");
        let moved = unless_missing(fs::remove_dir_all(&kept))
            .and_then(|()| fs::rename(&self.data_dir, &kept));
        moved.map_err(|error| Failure::io("rename", &self.data_dir, &error))?;
        let message = format!("{reason}; its data are set aside");
        log("warn", &message, &[("path", &kept.to_string_lossy())]);
        Ok(())
    }

    /// A path on the volume for new data. What an interrupted attempt has left there is removed.
    pub(super) fn unused_directory(&self) -> Result<PathBuf> {
        let path = self.data_dir.with_extension("new");
        let removed = unless_missing(fs::remove_dir_all(&path));
        removed.map_err(|error| Failure::io("remove", &path, &error))?;
        Ok(path)
    }

    pub(super) fn replace_data(&self, new: &Path) -> Result {
        self.set_aside("this volume is a copy")?;
        fs::rename(new, &self.data_dir).map_err(|error| Failure::io("rename", new, &error))?;
        self.mark_founding(false)
    }

    fn founding_mark(&self) -> PathBuf {
        self.data_dir.with_extension("founding")
    }

    /// It is inside the data directory, so that restored data lack it.
    fn protected_mark(&self) -> PathBuf {
        self.data_dir.join("auth-enabled")
    }

    fn peer_url_file(&self) -> PathBuf {
        self.data_dir.with_extension("peer-url")
    }
}

fn mark(path: &Path, is_set: bool) -> Result {
    let written = match is_set {
        true if path.exists() => Ok(()),
        true => fs::File::create(path).and_then(|file| file.sync_all()),
        false => unless_missing(fs::remove_file(path)),
    };
    written.map_err(|error| Failure::io("write", path, &error))
}

fn unless_missing(removed: io::Result<()>) -> io::Result<()> {
    removed.or_else(|error| if error.kind() == ErrorKind::NotFound { Ok(()) } else { Err(error) })
}
