//! The parameters of a benchmark run.

use std::path::PathBuf;
use std::time::Duration;

use crate::cluster::Tracing;
use crate::load::LoadConfig;
use crate::load::cluster_traffic::Release;
use crate::load::pods::Pods;

#[derive(Debug, Clone)]
pub(crate) struct RunConfig {
    /// How long each load is measured.
    pub(crate) duration: Duration,
    pub(crate) warm_up: Duration,
    pub(crate) clients: usize,
    pub(crate) connections: usize,
    /// Requests per second; `None` means a closed loop.
    pub(crate) rate: Option<f64>,
    pub(crate) value_bytes: usize,
    /// The number of keys in the large store.
    pub(crate) keys: u64,
    /// The contents of the store in `size`. `life` takes only their count.
    pub(crate) pods: Pods,
    /// The sizes of the `large-cluster` scenario.
    pub(crate) nodes: Vec<u64>,
    pub(crate) pods_per_node: u64,
    pub(crate) kubernetes: Release,
    /// Whether `large-cluster` sends through etcd's Go client.
    pub(crate) go_client: bool,
    /// The program of the `kubernetes` scenario.
    pub(crate) kube_apiserver: PathBuf,
    /// The server from which `life` upgrades.
    pub(crate) earlier: Option<PathBuf>,
    /// The etcd that `life` starts after the rollback.
    pub(crate) etcd: Option<PathBuf>,
    /// Where members keep their data.
    pub(crate) scratch: PathBuf,
    /// The names of the loads to run. Empty means all.
    pub(crate) loads: Vec<String>,
    pub(crate) purpose: Purpose,
}

/// What a run is for.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Purpose {
    /// Measures all figures that need no tracing of the members.
    Measure,
    /// Counts the disk syncs of the loads that write.
    CountSyncs,
    /// Counts the bytes that the members copy.
    CountCopies,
    /// Profiles the leader and writes the profile to this directory.
    Profile(PathBuf),
}

impl RunConfig {
    pub(crate) fn tracing(&self) -> Tracing {
        match self.purpose {
            Purpose::CountSyncs => Tracing::Syncs,
            Purpose::CountCopies => Tracing::Copies,
            Purpose::Measure | Purpose::Profile(_) => Tracing::Off,
        }
    }

    /// Whether the load with this name is to be measured.
    pub(crate) fn selects(&self, load: &str) -> bool {
        self.loads.is_empty() || self.loads.iter().any(|wanted| wanted == load)
    }

    /// Returns a copy that selects only this load.
    pub(crate) fn with_only(&self, load: &str) -> RunConfig {
        RunConfig { loads: vec![load.to_owned()], ..self.clone() }
    }

    pub(crate) fn load_config(&self, clients: usize) -> LoadConfig {
        LoadConfig {
            connections: self.connections.min(clients),
            clients,
            warm_up: self.warm_up,
            duration: self.duration,
            rate: self.rate,
        }
    }

    /// Returns the duration of one load, including its warm-up.
    pub(crate) fn load_duration(&self) -> Duration {
        self.warm_up + self.duration
    }
}
