//! Statistics of a member's log.

use etcd_metrics::Distribution;

/// Sizes and times of a member's log.
#[derive(Debug, Clone)]
pub struct LogStats {
    /// How long it takes to gather waiting operations into a group and to write it.
    pub groups: Distribution,
    /// How long it takes to sync a group.
    pub syncs: Distribution,
    /// Bytes written since the start.
    pub written_bytes: u64,
    /// Operations that wait to be written.
    pub queue: u64,
    /// The index of the first entry; zero if there is none.
    pub first: u64,
    /// The index of the last entry; zero if there is none.
    pub last: u64,
    /// Entries in memory.
    pub entries_in_memory: u64,
    /// Bytes of the entries in memory.
    pub bytes_in_memory: u64,
    /// Files of the log.
    pub segments: u64,
}
