//! Records the id of a run's alarm, so that the next run can lift it after a kill.
//!
//! The record is a line of the guard `member`. So it disappears at the very moment at which the data
//! directory is complete, and the alarm must stay.

use std::fs::{self, File};
use std::io::Write as _;
use std::path::Path;

use crate::Error;

const PREFIX: &str = "alarm at the source: ";

/// Replaces the record of a reserved data directory, atomically and durably. `scratch` is an unused
/// name on the same file system.
pub(crate) fn write(data_dir: &Path, scratch: &Path, id: u64) -> Result<(), Error> {
    let guard = data_dir.join("member");
    let write = || {
        let (old, mut file) = (fs::read_to_string(&guard)?, File::create_new(scratch)?);
        for line in old.lines().filter(|line| !line.starts_with(PREFIX)) {
            writeln!(file, "{line}")?;
        }
        writeln!(file, "{PREFIX}{id}")?;
        file.sync_all()?;
        fs::rename(scratch, &guard)?;
        File::open(data_dir)?.sync_all()
    };
    write().map_err(Error::io(&guard))
}

/// The id in the record of a reserved data directory, if it has one.
pub(crate) fn read(data_dir: &Path) -> Result<Option<u64>, Error> {
    let guard = data_dir.join("member");
    let text = fs::read_to_string(&guard).map_err(Error::io(&guard))?;
    Ok(text.lines().find_map(|line| line.strip_prefix(PREFIX)?.parse().ok()))
}
