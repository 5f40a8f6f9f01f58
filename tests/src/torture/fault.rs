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
    /// No packets pass between two members. Both reach the third.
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
    /// The leader transfers leadership.
    MoveLeader,
    /// The member is removed, and a new one without data is added.
    ReplaceMember,
    /// The member is down until the others have purged the entries that it needs.
    Snapshot,
}

impl Fault {
    /// Whether it needs proxies between the members. A proxy accepts connections for a dead member,
    /// which hides its death, so runs without such faults have none.
    pub(super) fn needs_proxies(self) -> bool {
        matches!(self, Fault::Unreachable | Fault::LostBytes | Fault::Delay)
    }
}
