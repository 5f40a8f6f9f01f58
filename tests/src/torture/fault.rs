//! The kinds of faults.

/// A fault. It hits one member, unless its name says otherwise.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, clap::ValueEnum)]
pub enum Fault {
    /// SIGKILL.
    Kill,
    /// SIGKILL for all members.
    KillAll,
    /// SIGTERM.
    Stop,
    /// SIGTERM for all members.
    StopAll,
    /// SIGSTOP, and later SIGCONT.
    Pause,
    /// One member after the other is stopped and started.
    RollingRestart,
    /// The wall clock jumps by up to a day, in either direction. Go programs do not notice.
    ClockJump,
    /// No packets pass between the member and the others. Clients still reach it.
    Partition,
    /// The member receives no packets of the others, but they receive its own.
    OneWayPartition,
    /// No packets pass between two members. Both reach the others.
    PartialPartition,
    /// The others cannot connect to the member, but it can connect to them.
    Unreachable,
    /// Connections to the member lose their bytes for 0.1 s, in both directions.
    LostBytes,
    /// Connections to the member are slow.
    Delay,
    /// Its file system has no free space.
    FullDisk,
    /// Its file system is frozen: writes neither succeed nor fail.
    StalledDisk,
    /// All its writes and syncs fail. It may exit, and is restarted on the repaired disk.
    FailedDisk,
    /// It is killed, and its disk loses what was not synced.
    PowerCut,
    /// A power cut for all members.
    PowerCutAll,
    /// Several power cuts, also while it starts or catches up. Only in the simulation.
    RepeatedPowerCut,
    /// Some of its reads, writes or syncs fail, and a power cut follows. Only in the simulation.
    FlakyDisk,
    /// One of its files gets a flipped bit or a bad sector, is truncated or removed, or loses writes. Only in the simulation.
    DamagedFile,
    /// The leader transfers leadership.
    MoveLeader,
    /// The member is removed, and a new one without data is added.
    ReplaceMember,
    /// The member is down until the others have purged the entries that it needs.
    Snapshot,
    /// It is cut off for as long, so that it installs a Raft snapshot while its clients and watchers stay. Only in the simulation.
    SnapshotWhileServing,
    /// A voter is killed, and `etcdctl member replace` puts a new one in its place.
    ReplaceDead,
    /// Its data are deleted, and it starts with state `existing` and all members listed.
    Wipe,
    /// Its data are deleted, and it starts with the flags of its first start.
    WipeWithOriginalFlags,
    /// It runs on an empty volume, and then gets its directory back.
    EmptyVolume,
    /// Its directory goes back to an earlier copy.
    OldDirectory,
    /// It runs on a copy of another member's directory, and is then wiped.
    CopiedDirectory,
    /// A copy of its directory runs at another address, while it is killed and started again.
    RunningCopy,
    /// It alone is restored from a snapshot while the others run, and is then wiped.
    RestoreOne,
    /// All others are restored from a snapshot. It returns with its old directory, and is then wiped.
    RestoreOthers,
    /// It starts with `--force-new-cluster`. The others return, and are then wiped and added again.
    ForceNewCluster,
    /// A majority loses its disks. The cluster is forced or restored from the copy that `etcdutl compare` advises.
    LostQuorum,
    /// All members lose their disks. The cluster is restored from its backup, or from a snapshot.
    LostDisks,
    /// The cluster is stopped, and restored to an earlier moment of its backup, or from a snapshot.
    Rollback,
}

impl Fault {
    /// Whether an operator causes it. etcd does not survive all of these.
    pub fn is_operator_act(self) -> bool {
        (Fault::Wipe..=Fault::Rollback).contains(&self)
    }

    /// Whether the operator recovers from it with a copy that may lack acknowledged writes.
    pub fn is_recovery(self) -> bool {
        (Fault::LostQuorum..=Fault::Rollback).contains(&self)
    }

    /// Whether it hits the disk of a member.
    pub(crate) fn is_of_disk(self) -> bool {
        (Fault::FullDisk..=Fault::DamagedFile).contains(&self)
    }

    /// Whether it needs a simulated disk or network.
    pub fn is_only_simulated(self) -> bool {
        self == Fault::SnapshotWhileServing
            || (Fault::RepeatedPowerCut..=Fault::DamagedFile).contains(&self)
    }

    /// Whether it can happen and heal in a cluster of this many voters and read replicas, in a run with this many restores.
    pub(crate) fn is_possible(self, members: usize, replicas: usize, restores: usize) -> bool {
        self.min_members() <= members
            && (replicas == 0 || !self.is_operator_act())
            && (restores == 0 || !self.spoils_backup())
    }

    /// Whether it goes back without a bump, so that a backup may keep a revision that the cluster then gives to another write.
    pub(crate) fn spoils_backup(self) -> bool {
        matches!(self, Fault::RestoreOthers | Fault::ForceNewCluster)
    }

    /// The size of the smallest cluster in which it can happen and heal.
    pub(crate) fn min_members(self) -> usize {
        match self {
            Fault::ForceNewCluster | Fault::LostDisks | Fault::Rollback => 1,
            Fault::Partition
            | Fault::OneWayPartition
            | Fault::MoveLeader
            | Fault::LostQuorum
            | Fault::ReplaceMember => 2,
            Fault::PartialPartition
            | Fault::Snapshot
            | Fault::SnapshotWhileServing
            | Fault::ReplaceDead => 3,
            _ if self.needs_proxies() => 2,
            _ if self.is_operator_act() => 3,
            _ => 1,
        }
    }

    /// Whether it needs proxies between the members. A proxy accepts connections for a dead member,
    /// which hides its death, so runs without such faults have none.
    pub(super) fn needs_proxies(self) -> bool {
        matches!(self, Fault::Unreachable | Fault::LostBytes | Fault::Delay)
    }
}
