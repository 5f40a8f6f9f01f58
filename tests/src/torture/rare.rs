//! The rare states that runs should reach, and their counts.

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};

/// A simulated run has a process of its own, so these are the counts of one run.
static COUNTS: Mutex<BTreeMap<Rare, u64>> = Mutex::new(BTreeMap::new());

/// A state in which a fault of the server could hide. Many simulated runs that never reach it prove nothing about it.
/// The simulation's library names a state as the command line would, such as `snapshot-installed`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, clap::ValueEnum)]
pub(crate) enum Rare {
    /// A member has installed a Raft snapshot.
    SnapshotInstalled,
    /// A member has begun to install a Raft snapshot while it was compacting.
    InstallDuringCompaction,
    /// A member has installed a Raft snapshot without a restart, so its watchers and clients were there.
    InstallWhileServing,
}

impl Rare {
    /// Counts the state once.
    pub(crate) fn reach(self) {
        *COUNTS.lock().unwrap_or_else(PoisonError::into_inner).entry(self).or_default() += 1;
    }

    /// How often this process has counted each state.
    pub(crate) fn counts() -> BTreeMap<Rare, u64> {
        COUNTS.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// The parts of the line with which a member logs the state. Each such line counts once.
    pub(crate) fn log_line(self) -> Option<&'static [&'static str]> {
        match self {
            Rare::SnapshotInstalled => Some(&["applied snapshot"]),
            _ => None,
        }
    }
}
