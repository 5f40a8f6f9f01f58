//! The data with which a member has served before a restore.

use std::path::PathBuf;
use std::time::Duration;

use etcd_membership::{Member, Members};
use etcd_migration::{DataPaths, known_peers};

use super::peers::{have_same_others, urls_of};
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
    /// Whether it may have had later ones: they are unreadable, or were deleted.
    may_be_outdated: bool,
    /// The peer URLs that the member has last noted beside its data. They outlast damage to the data.
    pub(super) peers: Vec<String>,
}

impl Earlier {
    /// Reads the data of a stopped member, and those that recoveries have replaced.
    pub(super) fn read(paths: &DataPaths) -> Earlier {
        let replaced = replaced_directories(&paths.data_dir).into_iter().rev();
        let replaced = replaced.map(|data_dir| DataPaths { data_dir, wal_dir: None });
        let mut earlier = Earlier {
            copies: Vec::new(),
            is_outdated: false,
            may_be_outdated: false,
            peers: known_peers(paths),
        };
        for paths in [paths.clone()].into_iter().chain(replaced) {
            let copy = read(&paths);
            // Restored data have no such note before their first start.
            let is_latest = earlier.copies.is_empty() && !earlier.is_outdated;
            if is_latest
                && earlier.peers.is_empty()
                && copy.as_ref().is_none_or(|it| it.members().is_empty())
            {
                earlier.peers = known_peers(&paths);
            }
            match copy {
                Some(copy) if may_have_served(&copy) => earlier.copies.push((paths.data_dir, copy)),
                // These are restored, and have yet to serve.
                Some(copy) if !copy.members().is_empty() => {}
                _ if earlier.copies.is_empty() => {
                    earlier.may_be_outdated = true;
                    earlier.is_outdated |= has_had_data(&paths);
                }
                _ => {}
            }
            if earlier.copies.len() == MAX_COPIES {
                break;
            }
        }
        earlier
    }

    /// The highest revision that a client may have seen.
    pub(super) fn revision(&self) -> Option<i64> {
        self.copies.iter().map(|(_, it)| it.revision).max()
    }

    /// The data with which the member has last served, if they can be read.
    pub(super) fn latest(&self) -> Option<&Source> {
        self.copies.first().filter(|_| !self.may_be_outdated).map(|(_, copy)| copy)
    }

    /// The members of the last cluster; none if they are unknown.
    pub(super) fn members(&self, settings: &Settings) -> &[Member] {
        let Some((path, copy)) = self.copies.first() else { return &[] };
        // The members may have changed since a recovery has replaced this copy.
        let is_current = *path == settings.paths.data_dir
            || self.peers.is_empty() && !self.is_outdated
            || have_same_others(settings, [self.peers.clone(), urls_of(copy.members())]);
        if is_current { copy.members() } else { &[] }
    }

    pub(super) fn shares_ids_with(&self, members: &Members) -> bool {
        self.copies.iter().any(|(_, copy)| members.iter().any(|it| copy.past.has_had(it.id)))
    }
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
fn may_have_served(source: &Source) -> bool {
    match source.members().is_empty() {
        true => source.revision > 1,
        false => source.members().iter().any(|it| !it.client_urls.is_empty()),
    }
}
