//! The member's data directory, and the files beside it.

use std::fs;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use etcd_cli::Failure;
use etcd_client_core::log::log;
use etcd_input::{MAX_FILE_BYTES, read_text};

use crate::Result;

/// With a number, the name of data that a recovery has replaced.
const REPLACED: &str = "replaced-";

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
        let text = files
            .iter()
            .find_map(|it| read_text(it, MAX_FILE_BYTES).ok().filter(|it| !it.is_empty()));
        text.iter().flat_map(|text| text.split_terminator([',', '\n'])).map(str::to_owned).collect()
    }

    pub(super) fn record_peer_url(&self, url: &str) -> Result {
        let path = self.peer_url_file();
        if read_text(&path, MAX_FILE_BYTES).is_ok_and(|recorded| recorded == url) {
            return Ok(());
        }
        let written = fs::write(&path, url).and_then(|()| fs::File::open(&path)?.sync_all());
        written.map_err(|error| Failure::io("write", &path, &error))
    }

    /// The cluster has all writes of a removed member, so only the last such data are kept.
    pub(super) fn set_aside_as_removed(&self) -> Result {
        if !self.has_data() {
            return Ok(());
        }
        self.move_data(&self.cleared("removed")?, "this member was removed from the cluster")
    }

    /// These data may have writes that no other copy has, so they get a name of their own.
    pub(super) fn set_aside(&self) -> Result {
        if !self.data_dir.exists() {
            return Ok(());
        }
        self.move_data(&self.next_replaced(), "a recovery replaces this member")
    }

    /// etcdutl keeps earlier data inside the data directory. This moves them to where the pod keeps all others.
    pub(super) fn move_replaced_out(&self) -> Result {
        for entry in fs::read_dir(&self.data_dir)? {
            let entry = entry?;
            if entry.file_name().to_string_lossy().starts_with(REPLACED) {
                let kept = self.next_replaced();
                fs::rename(entry.path(), &kept).map_err(|it| Failure::io("rename", &kept, &it))?;
                log("info", "the earlier data have moved", &[("path", &kept.to_string_lossy())]);
            }
        }
        self.sync()
    }

    fn next_replaced(&self) -> PathBuf {
        let mut paths = (1..=u64::MAX).map(|number| self.beside(&format!("{REPLACED}{number}")));
        paths.find(|path| !path.exists()).expect("no directory has that many entries")
    }

    fn move_data(&self, kept: &Path, reason: &str) -> Result {
        fs::rename(&self.data_dir, kept).map_err(|error| Failure::io("rename", kept, &error))?;
        let message = format!("{reason}; its data are set aside");
        log("warn", &message, &[("path", &kept.to_string_lossy())]);
        self.sync()
    }

    /// Takes this step unless the volume has had it. An interrupted step is repeated.
    pub(super) fn once(&self, id: &str, step: impl FnOnce() -> Result) -> Result {
        if self.has_followed(id)? {
            return Ok(());
        }
        step().and_then(|()| mark(&self.followed_mark(id), true)).and_then(|()| self.sync())
    }

    /// Commits the volume to this recovery before anything changes. Returns `false` if it was called off.
    pub(super) fn begin(&self, id: &str) -> Result<bool> {
        let _lock = self.lock();
        if !self.has_advanced(id)? {
            self.once(id, || Ok(()))?;
        }
        self.has_followed(id)
    }

    /// Makes the volume skip this recovery. Returns `false` if it has begun it.
    pub(super) fn call_off(&self, id: &str) -> Result<bool> {
        let _lock = self.lock();
        if self.has_followed(id)? {
            return Ok(false);
        }
        self.mark_advanced(id).map(|()| true)
    }

    /// A pod and a job may decide about one recovery at once. Some file systems cannot lock a directory.
    fn lock(&self) -> io::Result<fs::File> {
        fs::File::open(self.beside(".")).and_then(|directory| directory.lock().map(|()| directory))
    }

    pub(super) fn has_followed(&self, id: &str) -> Result<bool> {
        Ok(self.followed_mark(id).try_exists()?)
    }

    /// Whether the member has run on these data since this recovery was ordered, or it was called off.
    pub(super) fn has_advanced(&self, id: &str) -> Result<bool> {
        Ok(self.advanced_mark(id).try_exists()?)
    }

    pub(super) fn mark_advanced(&self, id: &str) -> Result {
        if self.has_advanced(id)? {
            return Ok(());
        }
        mark(&self.advanced_mark(id), true).and_then(|()| self.sync())
    }

    /// Where the job of this recovery puts the data that it restores.
    pub(super) fn restored(&self, id: &str) -> PathBuf {
        self.beside(&format!("restored-{id}"))
    }

    /// A path beside the data. What was there is removed.
    pub(super) fn cleared(&self, extension: &str) -> Result<PathBuf> {
        let path = self.data_dir.with_extension(extension);
        let removed = unless_missing(fs::remove_dir_all(&path));
        removed.map_err(|error| Failure::io("remove", &path, &error))?;
        Ok(path)
    }

    pub(super) fn replace_data(&self, new: &Path, peer_url: &str) -> Result {
        self.set_aside()?;
        self.mark_founding(false)?;
        self.record_peer_url(peer_url)?;
        fs::rename(new, &self.data_dir).map_err(|error| Failure::io("rename", new, &error))?;
        self.sync()
    }

    fn beside(&self, name: &str) -> PathBuf {
        self.data_dir.with_file_name(name)
    }

    fn sync(&self) -> Result {
        Ok(fs::File::open(self.beside("."))?.sync_all()?)
    }

    fn followed_mark(&self, id: &str) -> PathBuf {
        self.beside(&format!("recovered-{id}"))
    }

    fn advanced_mark(&self, id: &str) -> PathBuf {
        self.beside(&format!("skipped-{id}"))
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_recovery_is_either_begun_or_called_off() {
        let directory = tempfile::tempdir().unwrap();
        let volume = Volume { data_dir: directory.path().join("data") };
        for _ in 0..2 {
            assert_eq!(volume.begin("one").ok(), Some(true));
            assert_eq!(volume.call_off("one").ok(), Some(false));
            assert_eq!(volume.call_off("two").ok(), Some(true));
            assert_eq!(volume.begin("two").ok(), Some(false));
        }
    }
}
