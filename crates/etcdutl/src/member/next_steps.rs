//! What the operator can do once a member's data are replaced. The one command to paste is the last line.

use std::path::PathBuf;

use etcd_cli::printable;
use etcd_recovery::{DataCopy, NewCluster, Options, urls_of};

use super::earlier::Earlier;
use super::source::RestoreSource;
use crate::compare;
use crate::compare::source::{Kind, Source};

const WAY_BACK: &str = "To take the restore back, or use another copy, see deploy/manual/restore-details.md#undo-a-restore\n";

pub(super) fn kept(directories: &[PathBuf]) -> String {
    let line = |path: &PathBuf| format!("The earlier data are now in {}\n", path.display());
    directories.iter().map(line).collect()
}

/// What a restore has replaced, and where the manual says how to get that back. It has no command, which would look
/// like the one for the other hosts.
pub(super) fn way_back(earlier: &Earlier, cluster: &NewCluster) -> String {
    let Earlier { copies, is_outdated, host } = earlier;
    let last = copies.first().filter(|(_, it)| it.kind > Kind::DamagedData && !is_outdated);
    let Some((_, Source { copy, .. })) = last else { return WAY_BACK.to_owned() };
    // Without the list, the way back would take the members of this restore.
    let is_same = host.have_same_others([urls_of(&copy.members), urls_of(cluster.members.iter())]);
    let members = host.voter_list(&copy.members).filter(|_| !is_same);
    let members =
        members.map(|list| format!(", and the members {}", printable(&list))).unwrap_or_default();
    format!("This member had revision {}{members}\n{WAY_BACK}", copy.revision)
}

/// Says on stderr whether the earlier data or the backup have writes that the restored data lack.
pub(super) fn report_other_copies(restored: &DataCopy, earlier: Earlier, mut copies: Vec<Source>) {
    for (data_dir, mut source) in earlier.copies {
        source.copy.name = format!("the earlier data of this member, in {}", data_dir.display());
        copies.push(source);
    }
    // The way back covers them.
    for copy in &mut copies {
        copy.advice.clear();
    }
    compare::report(restored, copies);
}

/// What completes a restore. On the first host of several, the last line is the command for the others.
pub(super) fn onward(source: &RestoreSource<'_>, cluster: &NewCluster, plan: &Options) -> String {
    let done =
        format!("{} is restored. Start the member", source.settings.paths.data_dir.display());
    match cluster.members.len() {
        1 => return format!("{done}: it is a cluster of one\n"),
        size if source.given.token.is_some() => {
            return format!("{done}. Each of the {size} members needs this same restore\n");
        }
        _ => {}
    }
    let mut others = Vec::from_iter(cluster.members.iter().map(|member| member.name.as_str()));
    others.retain(|name| *name != cluster.name);
    others.sort_unstable();
    let copy = match source.is_archive {
        true => String::new(),
        false => format!(", with a copy of {}", source.location),
    };
    let command = source.command_for_others(plan);
    format!("{done}\nOn {}{copy}, {command}\n", printable(&others.join(" and ")))
}
