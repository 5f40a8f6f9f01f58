//! The metrics of calls: those of etcd's gRPC library, and etcd's own.

use std::sync::Arc;

use etcd_grpc::call_metrics::CallMetrics;
use etcd_grpc::call_metrics::Detail;
use etcd_metrics::families::Families;
use prometheus::Registry;

use crate::call::request_metrics::RequestMetrics;

/// The metrics of all calls. Clones share them.
#[derive(Clone)]
pub struct Metrics {
    pub(crate) calls: CallMetrics,
    requests: Arc<RequestMetrics>,
}

impl Metrics {
    /// Registers the metrics of etcd's gRPC library, all at zero.
    ///
    /// # Panics
    /// If the registry has metrics of these names.
    #[must_use]
    pub fn new(registry: &Registry, detail: Detail) -> Metrics {
        Metrics { calls: CallMetrics::new(registry, detail), requests: Arc::default() }
    }

    /// Registers only the metrics of the process: its memory, processor time and files.
    ///
    /// # Panics
    /// If the registry has them.
    pub fn register_process(registry: &Registry) {
        etcd_metrics::process::register(registry);
    }

    /// etcd's own metrics of requests.
    pub(crate) fn requests(&self) -> &RequestMetrics {
        &self.requests
    }

    /// Adds etcd's own metrics of calls.
    pub(crate) fn collect(&self, families: &mut Families) {
        self.requests.collect(families);
        self.calls.collect(families);
    }
}
