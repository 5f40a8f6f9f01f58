//! Prepares the data of a stopped member for release 0.1.0 of this server.

use std::time::Duration;

use crate::tools::source::State;
use crate::{DataPaths, Error};

/// Decompresses the files of revisions, and returns their number. Waits up to `lock_timeout` for a
/// running member to release its lock, or forever with `None`.
///
/// # Errors
/// The data are missing, corrupt or still locked, or the disk is full. Nothing is lost, and another
/// call continues.
pub fn decompress(paths: &DataPaths, lock_timeout: Option<Duration>) -> Result<usize, Error> {
    // Opening would create a state that is missing.
    let path = paths.state();
    std::fs::metadata(&path).map_err(Error::io(&path))?;
    Ok(State::open(paths, lock_timeout)?.storage.decompress()?)
}
