//! Tells which entries of a directory a recovery must leave in place.

use std::path::Path;

/// The directory that a new file system has.
pub(super) const LOST_AND_FOUND: &str = "lost+found";

/// Whether `inner` is `outer` or lies in it, however both are spelled.
pub(super) fn contains(outer: &Path, inner: &Path) -> bool {
    matches!((outer.canonicalize(), inner.canonicalize()), (Ok(outer), Ok(inner)) if inner.starts_with(&outer))
}
