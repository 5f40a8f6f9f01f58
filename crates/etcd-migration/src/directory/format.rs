//! The file `member/format`, by which a release knows data that are too new for it. It would take them for damaged.

use std::fs;
use std::path::Path;

use crate::{DataPaths, Error, files};

/// etcd-storage's README has the table of formats.
const FORMAT: u32 = 8;
pub(crate) const FILE: &str = "format";

/// Fails if the directory `member` has a higher format than this release writes. Without a readable note it has none.
///
/// # Errors
/// A later release has used the directory.
pub fn check_format(member: &Path) -> Result<(), Error> {
    match noted(member) {
        Some(format) if format > FORMAT => Err(Error::data(
            member,
            format!(
                "it has the data format {format}, and this release reads only those up to {FORMAT}. Nothing \
                 was changed: use the release that has written it, or a later one"
            ),
        )),
        _ => Ok(()),
    }
}

/// Notes that this release writes to a member's data.
///
/// # Errors
/// An I/O error occurs.
pub fn note_format(paths: &DataPaths) -> Result<(), Error> {
    let member = paths.member();
    if noted(&member) >= Some(FORMAT) {
        return Ok(());
    }
    files::write(&member.join(FILE), &format!("{FORMAT}\n"))
}

fn noted(member: &Path) -> Option<u32> {
    fs::read_to_string(member.join(FILE)).ok()?.trim().parse().ok()
}
