//! What the operator can do once a member's data are replaced. A command to paste has a line of its own.

use std::os::unix::ffi::OsStrExt as _;
use std::path::PathBuf;

use etcd_cli::shell_word;
use etcd_migration::DataPaths;

use super::earlier::Earlier;
use super::new_cluster::{NewCluster, voter_list};
use super::peers::{have_same_others, others, urls_of};
use super::source::RestoreSource;
use crate::compare;
use crate::compare::remedy::Remedy;
use crate::compare::source::{Kind, Source};
use crate::report::Recovered;
use crate::settings::Settings;

pub(super) fn kept(directories: &[PathBuf]) -> String {
    let line = |path: &PathBuf| format!("The earlier data are now in {}\n", path.display());
    directories.iter().map(line).collect()
}

/// How to take a restore back, if the earlier data are fit for that.
pub(super) fn way_back(settings: &Settings, earlier: &Earlier, cluster: &NewCluster) -> String {
    let last = earlier.copies.first().filter(|(_, copy)| copy.kind > Kind::DamagedData);
    let Some((path, copy)) = last.filter(|_| !earlier.is_outdated) else { return String::new() };
    let mut words = format!("member restore {}", shell_word(path.as_os_str().as_bytes()));
    // Without the list, that restore would take the members of this one.
    let is_same =
        have_same_others(settings, [urls_of(&copy.members), urls_of(cluster.members.iter())]);
    if let Some(list) = voter_list(settings, &copy.members).filter(|_| !is_same) {
        words += &format!(" --initial-cluster {}", shell_word(list.as_bytes()));
    }
    format!(
        "This member had revision {}. To take the restore back, stop all members, and run on \
         the host that had the highest:\n  {}\n",
        copy.revision,
        settings.command_and_start(&words)
    )
}

/// How a member that cannot be restored joins those that are. Empty for a cluster of one.
pub(super) fn join_instead(settings: &Settings, cluster: &NewCluster) -> String {
    if cluster.members.len() == 1 {
        return String::new();
    }
    let urls = others(settings, urls_of(cluster.members.iter())).join(",");
    let empty = format!("member empty --peer-urls {}", shell_word(urls.as_bytes()));
    format!(
        "If the restored members serve already, a new restore discards their writes. To join them \
         instead, run this here, and restart all clients that watch:\n  {}\n",
        settings.command_and_start(&empty)
    )
}

/// Says on stderr whether the earlier data or the backup have writes that the restored data lack.
pub(super) fn report_other_copies(
    settings: &Settings,
    source: &RestoreSource<'_>,
    restored: &Recovered,
    earlier: Earlier,
    mut copies: Vec<Source>,
) {
    for (data_dir, copy) in earlier.copies {
        let name = format!("the earlier data of this member, in {}", data_dir.display());
        let remedy = match copy.kind {
            Kind::DamagedData => Remedy::Salvage(DataPaths { data_dir, wal_dir: None }),
            _ => Remedy::restore(&data_dir),
        };
        copies.push(Source { name, remedy, ..copy });
    }
    // Only the source changes: the hosts that this restore leaves out may be gone.
    let members = Vec::from_iter(source.given(&["initial-cluster"]));
    for copy in &mut copies {
        copy.advice = copy.remedy.steps(settings, &members);
    }
    compare::report(restored, copies);
}

/// What completes a restore. On the first host of several, the last line is the command for the others.
pub(super) fn onward(
    settings: &Settings,
    source: &RestoreSource<'_>,
    cluster: &NewCluster,
    restored: &Recovered,
) -> String {
    let done = format!("{} is restored. Start the member", settings.paths.data_dir.display());
    match cluster.members.len() {
        1 => return format!("{done}: it is a cluster of one\n"),
        size if !cluster.is_first_host => {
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
    let flags =
        restored.state_flags.iter().cloned().chain([format!("--bump-revision={}", restored.bump)]);
    let command = settings
        .command_for_others(&source.words(flags.chain(cluster.flags())), &settings.and_start());
    format!("{done}\nOn {}{copy}, {command}\n", others.join(" and "))
}
