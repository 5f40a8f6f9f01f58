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
    /// A member was forced to be a new cluster, and lacked writes that clients had seen.
    ForcedWhileBehind,
    /// A cluster was restored from its continuous backup.
    ArchiveRestored,
    /// A cluster was restored from a snapshot file.
    SnapshotRestored,
    /// All members have lost their disks.
    AllDisksLost,
    /// A step of the continuous backup has failed.
    BackupFailed,
    /// The continuous backup has gone on after a gap.
    ArchiveHasGap,
    /// A restore was compared with the hash, the leases and the users that the cluster had between two faults.
    SampleRestored,
    /// `etcdctl doctor` has reached the cluster after a fault, and given its report.
    DoctorReported,
    /// A power cut has kept only some sectors of the writes to the Raft log.
    TornWriteInLog,
    /// A power cut has kept only some sectors of the writes to a revision file or its index.
    TornWriteInRevisions,
    /// A power cut has kept only some sectors of the writes to a file of RocksDB.
    TornWriteInRocksdb,
    /// A call on the Raft log has failed with `EIO`.
    EioInLog,
    /// A call on a revision file or its index has failed with `EIO`.
    EioInRevisions,
    /// A call on a file of RocksDB has failed with `EIO`.
    EioInRocksdb,
    /// A write to the Raft log has failed with `ENOSPC`.
    EnospcInLog,
    /// A write to a revision file or its index has failed with `ENOSPC`.
    EnospcInRevisions,
    /// A write to a file of RocksDB has failed with `ENOSPC`.
    EnospcInRocksdb,
    /// A power cut has undone a rename.
    UndoneRename,
    /// A power cut has brought a removed file back.
    UndoneRemoval,
    /// A member has replaced its damaged data with those of its peers.
    RepairFromPeers,
    /// A member has refused to start on damaged data.
    RefusalToStart,
    /// A thread of a member has stalled inside its own code.
    Stall,
    /// A compaction has ended a watcher that started at an old revision.
    CompactedWatcher,
    /// Several members with the same compact revision have told their hash at one revision.
    HashesCompared,
    /// A renewal has found that its lease has expired.
    LeaseExpired,
    /// A client has revoked a lease within its time to live, and granted its id again.
    LeaseReplaced,
    /// A client has replaced a lease whose time had run out, before the leader could revoke it.
    ExpiredLeaseReplaced,
    /// A member has canceled a watcher whose user had lost its permission.
    WatchEndedByRevocation,
    /// A tenant has tried to use a lease of another keyspace.
    ForeignLeaseTried,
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
            Rare::BackupFailed => Some(&["a step of the backup failed"]),
            Rare::ArchiveHasGap => Some(&["the backup has a gap"]),
            _ => None,
        }
    }
}
