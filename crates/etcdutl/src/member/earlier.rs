//! The data with which a member has served before a restore.

use std::path::PathBuf;
use std::time::Duration;

use etcd_cli::Failure;
use etcd_membership::Member;
use etcd_migration::{DataPaths, known_peers};
use etcd_recovery::{DataCopy, Host, urls_of};

use crate::compare::source::{Source, replaced_directories};
use crate::progress::print_error;
use crate::settings::Settings;

/// Each is read in full. Two are the data of the last restore, and those that it has replaced.
const MAX_COPIES: usize = 2;

pub(super) struct Earlier {
    /// With their data directories, the latest first.
    pub(super) copies: Vec<(PathBuf, Source)>,
    /// Whether the member has had later data than these, which are unreadable.
    pub(super) is_outdated: bool,
    /// The member, with the peers and the members of its last cluster.
    pub(super) host: Host,
}

impl Earlier {
    /// Reads the data of a stopped member in `paths`, and those that recoveries have replaced.
    pub(super) fn read(settings: &Settings, paths: &DataPaths) -> Earlier {
        let replaced = replaced_directories(&paths.data_dir).into_iter().rev();
        let replaced = replaced.map(|data_dir| DataPaths { data_dir, wal_dir: None });
        let mut host = Host { known_peers: known_peers(paths), ..settings.host() };
        let mut copies: Vec<(PathBuf, Source)> = Vec::new();
        let mut is_outdated = false;
        for paths in [paths.clone()].into_iter().chain(replaced) {
            let source = read(&paths);
            let has_members = source.as_ref().is_some_and(|it| !it.copy.members.is_empty());
            // Restored data have no such note before their first start.
            if copies.is_empty() && !is_outdated && host.known_peers.is_empty() && !has_members {
                host.known_peers = known_peers(&paths);
            }
            match source.filter(|it| may_have_served(&it.copy)) {
                Some(source) => copies.push((paths.data_dir, source)),
                // Data with members are restored, and have yet to serve.
                None => is_outdated |= copies.is_empty() && !has_members && has_had_data(&paths),
            }
            if copies.len() == MAX_COPIES {
                break;
            }
        }
        if let Some((path, Source { copy, .. })) = copies.first() {
            // The members may have changed since a recovery has replaced this copy.
            let is_current = *path == settings.paths.data_dir
                || host.known_peers.is_empty() && !is_outdated
                || host.have_same_others([host.known_peers.clone(), urls_of(&copy.members)]);
            if is_current {
                host.members.clone_from(&copy.members);
            }
        }
        Earlier { copies, is_outdated, host }
    }
}

/// Fails if the member's peer URL is a guess that its data do not confirm. They would pass for another host's copy,
/// whose peers are not asked for a leader. `stored` reads the members in the data.
pub(super) fn confirm_own_url(
    settings: &Settings,
    stored: impl FnOnce() -> Vec<Member>,
) -> Result<(), Failure> {
    let host = settings.host();
    if !settings.is_peer_url_guessed
        || host.is_among(&host.known_peers)
        || host.is_among(&urls_of(&stored()))
    {
        return Ok(());
    }
    Err(Failure::error(
        "the unit hides the member's peer URL, so nothing was changed. After --, add \
         --initial-advertise-peer-urls URLS, and the --name, --initial-cluster and --peer-* flags \
         for TLS that etcd gets",
    ))
}

fn read(paths: &DataPaths) -> Option<Source> {
    let database = paths.etcd_snap().join("db");
    let found = match paths.state().is_dir() {
        true => Source::data(paths),
        false if database.is_file() => Source::database(&database, Some(Duration::ZERO)),
        false => return None,
    };
    let path = paths.data_dir.display();
    let warn = |reason: String| {
        print_error(&format!(
            "not compared with {path}, whose revisions may be used again: {reason}\n"
        ));
    };
    found.map_err(|failure| warn(failure.message)).ok()
}

fn has_had_data(paths: &DataPaths) -> bool {
    let snap = paths.etcd_snap();
    paths.state().exists() || snap.is_file() || snap.join("db").exists()
}

/// A member publishes its client URLs before it serves, and that needs a quorum.
fn may_have_served(copy: &DataCopy) -> bool {
    match copy.members.is_empty() {
        true => copy.revision > 1,
        false => copy.members.iter().any(|it| !it.client_urls.is_empty()),
    }
}
