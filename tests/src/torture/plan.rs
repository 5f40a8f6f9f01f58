//! The plan of a run: its cluster, and its faults.

use std::ops::RangeInclusive;
use std::time::Duration;

use super::defect::Defect;
use super::fault::Fault;
use crate::ClusterConfig;

/// What a run does. Torture takes it from its options, and the simulation draws it from a seed.
#[derive(Debug, Clone)]
pub(crate) struct Plan {
    /// The number of voters.
    pub(crate) members: usize,
    /// The number of read replicas beside them.
    pub(crate) replicas: usize,
    /// The voters that bootstrap the cluster. The others are added one at a time, under load.
    pub(crate) founders: usize,
    /// The faults, in their order.
    pub(crate) faults: Vec<Fault>,
    /// After this time, the faults end at the first one whose kind has happened before.
    pub(crate) time_limit: Option<Duration>,
    /// The share of faults that hit the leader.
    pub(crate) leader_percent: u32,
    /// How long a fault lasts.
    pub(crate) fault_ms: RangeInclusive<u64>,
    /// The time between a recovery and the next fault.
    pub(crate) calm_ms: RangeInclusive<u64>,
    /// Members take a snapshot after this many entries, and keep a tenth of them.
    pub(crate) snapshot_count: u32,
    /// Further flags of all members.
    pub(crate) flags: Vec<String>,
    /// With more than zero, the cluster has a continuous backup, and this many restores are checked.
    pub(crate) restores: usize,
    pub(crate) defect: Option<Defect>,
}

impl Plan {
    /// Adds the number of members and their flags to `layout`.
    pub(crate) fn cluster_config(&self, layout: ClusterConfig) -> ClusterConfig {
        let mut config = layout
            .default_timeouts()
            .size(self.members + self.replicas)
            .flag(&format!("--snapshot-count={}", self.snapshot_count))
            .flag(&format!("--snapshot-catchup-entries={}", self.snapshot_count / 10));
        if self.replicas > 0 {
            config = config.flag(&format!("--max-learners={}", self.replicas + 1));
        }
        self.flags.iter().fold(config, |config, flag| config.flag(flag))
    }
}
