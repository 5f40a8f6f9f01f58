//! The file `member/format`, by which a release knows data that are too new for it. It would take them for damaged.

use std::fs;
use std::path::Path;

use etcd_apply::Views;

use crate::{DataPaths, Error, files};

/// etcd-storage's README has the table of formats.
const FORMAT: u32 = 9;
/// The format of a state that has the tenants' rules of release 0.2.0, which can still open it.
const FORMAT_WITHOUT_RULES: u32 = 8;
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

/// Notes that this release writes to a member's data, now and whenever the state gets a higher format. A failure is
/// only logged, since a full disk must not keep the member from starting.
pub fn note_format(paths: &DataPaths, views: &Views) {
    let member = paths.member();
    raise(&member, FORMAT_WITHOUT_RULES);
    views.tenants().when_upgraded(move || raise(&member, FORMAT));
}

/// Whether a member has had the rules 1 of tenants in force.
pub(crate) fn has_rules(member: &Path) -> bool {
    noted(member) > Some(FORMAT_WITHOUT_RULES)
}

fn raise(member: &Path, format: u32) {
    if noted(member) < Some(format)
        && let Err(error) = files::write(&member.join(FILE), &format!("{format}\n"))
    {
        tracing::warn!(%error, "failed to note the format of the data directory");
    }
}

fn noted(member: &Path) -> Option<u32> {
    fs::read_to_string(member.join(FILE)).ok()?.trim().parse().ok()
}
