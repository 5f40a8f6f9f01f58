//! The state that the HTTP handlers share.

use std::time::Duration;

use etcd_apply::{Reply, Views};
use etcd_membership::ClusterId;
use etcd_raft::RaftInternals;
use etcd_spans::Recent;
use prometheus::Registry;

use crate::ProbeMetrics;

/// The parts of a running member that the handlers read. Cheap to clone.
#[derive(Clone)]
pub struct AppState {
    /// The member's cluster.
    pub cluster: ClusterId,
    /// The raft node, for the leader and for read indexes.
    pub raft: RaftInternals<Reply>,
    /// The applied state.
    pub views: Views,
    /// How long a health check may wait for the cluster.
    pub request_timeout: Duration,
    /// The metrics that `/metrics` exports.
    pub registry: Registry,
    /// The metrics of health checks and of scrapes.
    pub looks: ProbeMetrics,
    /// The recent requests, if they are recorded.
    pub recent: Option<Recent>,
    /// Whether `/debug/pprof` is served.
    pub profiling: Profiling,
    /// The version of etcd that this server behaves like, as "3.7.5".
    pub server_version: &'static str,
}

impl AppState {
    /// A state with a new registry, and without debug pages.
    pub fn new(
        cluster: ClusterId,
        raft: RaftInternals<Reply>,
        views: Views,
        request_timeout: Duration,
        server_version: &'static str,
    ) -> AppState {
        let registry = Registry::new();
        let (looks, recent, profiling) = (ProbeMetrics::new(&registry), None, Profiling::Off);
        AppState {
            cluster,
            raft,
            views,
            request_timeout,
            registry,
            looks,
            recent,
            profiling,
            server_version,
        }
    }

    pub(crate) fn probe_metrics(&self) -> &ProbeMetrics {
        &self.looks
    }
}

/// Whether `/debug/pprof` is served.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Profiling {
    /// The profile routes return 404.
    Off,
    /// Profiles are served to any client, without authentication.
    On,
}
