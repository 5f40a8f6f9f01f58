//! Tells which directories cannot be renamed without losing their place.

use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use rustix::fs::{AtFlags, CWD, StatxAttributes, StatxFlags, statx};

use crate::files;

/// The directory that a new file system has.
pub(super) const LOST_AND_FOUND: &str = "lost+found";

/// Whether the path is a mount point, or a link to a directory.
pub(super) fn is_elsewhere(path: &Path) -> bool {
    let device = |path| fs::metadata(path).map(|it| it.dev()).ok();
    // A bind mount can have its parent's device. Linux before 5.8 lacks the attribute.
    let is_mount_root = statx(CWD, path, AtFlags::empty(), StatxFlags::empty())
        .is_ok_and(|it| it.stx_attributes.contains(StatxAttributes::MOUNT_ROOT));
    path.is_dir()
        && (path.is_symlink() || is_mount_root || device(path) != device(files::parent(path)))
}

/// Whether `inner` is `outer` or lies in it, however both are spelled.
pub(super) fn contains(outer: &Path, inner: &Path) -> bool {
    matches!((outer.canonicalize(), inner.canonicalize()), (Ok(outer), Ok(inner)) if inner.starts_with(&outer))
}
