//! Data of another user. A member creates new files at each start, so one start as root locks their owner out.

use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use etcd_migration::DataPaths;
use rustix::process::{getegid, geteuid};

use crate::Error;

const CHOWN: &str = "chown -R";

/// Warns if this process is root, and the data belong to another user.
pub(crate) fn warn_if_root(paths: &DataPaths) {
    let mut owners = [paths.member(), paths.data_dir.clone()].into_iter().flat_map(fs::metadata);
    if geteuid().is_root()
        && let Some(owner) = owners.find(|owner| owner.uid() != 0)
    {
        tracing::warn!(
            "running as root on the data of user {}, who cannot read the new files; before that user \
             starts the member again, run `{}`",
            owner.uid(),
            chown_command(owner.uid(), owner.gid(), paths)
        );
    }
}

/// Adds the remedy to an error that files of another user have caused. The result is never taken for damage.
/// Blocks on the disk.
pub(crate) fn explain(error: Error, paths: &DataPaths) -> Error {
    let user = geteuid().as_raw();
    // RocksDB's errors are only text.
    let text = error.to_string();
    let is_denied = text.to_lowercase().contains("permission denied") && !text.contains(CHOWN);
    if !is_denied || !directories(paths).any(|directory| has_other_owner(&directory, user)) {
        return error;
    }
    Error::Data(format!(
        "{error}: files there belong to another user, as after a start as root; as root, run `{}`",
        chown_command(user, getegid().as_raw(), paths)
    ))
}

/// Whether `path`, or anything in it, does not belong to `user`.
fn has_other_owner(path: &Path, user: u32) -> bool {
    let Ok(metadata) = fs::symlink_metadata(path) else { return false };
    let entries = || fs::read_dir(path).into_iter().flatten().flatten();
    metadata.uid() != user
        || metadata.is_dir() && entries().any(|entry| has_other_owner(&entry.path(), user))
}

fn chown_command(user: u32, group: u32, paths: &DataPaths) -> String {
    let quote = |path: PathBuf| format!("'{}'", path.display().to_string().replace('\'', r"'\''"));
    let directories: Vec<_> = directories(paths).map(quote).collect();
    format!("{CHOWN} {user}:{group} {}", directories.join(" "))
}

/// The directories in which a member writes. `chown` follows no link, and may run elsewhere.
fn directories(paths: &DataPaths) -> impl Iterator<Item = PathBuf> {
    let all = [Some(paths.member()), paths.wal_dir.clone()];
    all.into_iter().flatten().filter_map(|path| path.canonicalize().ok())
}
