//! The WAL that an export puts into a `--wal-dir`, beside this server's log.
//!
//! etcd empties a `--wal-dir` that has no file `*.wal`. An export may still be started at any time,
//! so from the first one on the directory always has such a file.

use std::path::Path;

use etcd_wal::{Metadata, Wal};

use crate::{Error, files};

/// The only segment of an export.
const SEGMENT: &str = "0000000000000000-0000000000000000.wal";
/// The name of that segment while it is replaced. etcd finds no log in it, and exits.
const RETIRED: &str = "retired.wal";

/// What a directory has of etcd's WAL.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) enum Found {
    Nothing,
    /// A WAL without a vote or an entry, as an export writes it.
    Unused(Metadata),
    /// A WAL that may have the only copy of an etcd's writes.
    Used,
}

/// # Errors
/// The WAL is damaged, or an etcd runs on it.
pub(crate) fn find(directory: &Path) -> Result<Found, Error> {
    let mut segments = files::names(directory)?;
    segments.retain(|name| name.ends_with(".wal") && name != RETIRED);
    if segments != [SEGMENT] {
        return Ok(if segments.is_empty() { Found::Nothing } else { Found::Used });
    }
    let wal = Wal::open(directory)?;
    let (state, [snapshot]) = (wal.hard_state(), wal.snapshots()) else { return Ok(Found::Used) };
    let has_entries = !wal.log_after(snapshot)?.indexes().is_empty();
    let is_used = has_entries || state.vote != 0 || state.commit != snapshot.index;
    Ok(if is_used { Found::Used } else { Found::Unused(wal.metadata()) })
}

/// Fails if an etcd has run on a WAL in the directory.
pub(crate) fn ensure_unused(directory: &Path) -> Result<(), Error> {
    let reason = "an etcd has run on the WAL in it, as after an export, and may have newer data: to \
                  go on without those, move the files *.wal elsewhere";
    if find(directory)? == Found::Used { Err(Error::data(directory, reason)) } else { Ok(()) }
}

/// Copies the WAL in `from` to `directory`, in the place of an unused one.
pub(crate) fn replace(from: &Path, directory: &Path) -> Result<(), Error> {
    retire(directory)?;
    files::copy_missing(from, directory)?;
    remove_retired(directory)
}

/// Frees the name of an unused WAL for its successor.
pub(crate) fn retire(directory: &Path) -> Result<(), Error> {
    ensure_unused(directory)?;
    if files::exists(&directory.join(SEGMENT))? {
        remove_retired(directory)?;
        files::rename(&directory.join(SEGMENT), &directory.join(RETIRED))?;
    }
    Ok(())
}

/// Must come after the successor has arrived.
pub(crate) fn remove_retired(directory: &Path) -> Result<(), Error> {
    files::remove(&directory.join(RETIRED))
}
