//! The proxy's own metrics, with etcd's names and types.

use etcd_grpc::call_metrics::{CallMetrics, Detail};
use prometheus::core::Collector;
use prometheus::{IntCounter, IntGauge, Registry};

/// What `/proxy/metrics` serves.
pub(crate) struct Metrics {
    pub(crate) registry: Registry,
    pub(crate) calls: CallMetrics,
    /// Watchers beyond the first of each watch at a member.
    pub(crate) watchers_coalescing: IntGauge,
    /// Responses with events that members did not have to send.
    pub(crate) events_coalescing: IntCounter,
    pub(crate) cache_keys: IntGauge,
    pub(crate) cache_hits: IntGauge,
    pub(crate) cache_misses: IntGauge,
}

impl Metrics {
    pub(crate) fn new() -> Metrics {
        let registry = Registry::new();
        etcd_metrics::process::register(&registry);
        let name = |name: &str| format!("etcd_grpc_proxy_{name}_total");
        let help = |what: &str| format!("Total number of {what}");
        let gauge = |short, what| register(&registry, IntGauge::new(name(short), help(what)));
        let events = IntCounter::new(name("events_coalescing"), help("events coalescing"));
        Metrics {
            calls: CallMetrics::new(&registry, Detail::Basic),
            watchers_coalescing: gauge("watchers_coalescing", "current watchers coalescing"),
            events_coalescing: register(&registry, events),
            cache_keys: gauge("cache_keys", "keys/ranges cached"),
            cache_hits: gauge("cache_hits", "cache hits"),
            cache_misses: gauge("cache_misses", "cache misses"),
            registry,
        }
    }
}

fn register<T: Collector + Clone + 'static>(
    registry: &Registry,
    metric: prometheus::Result<T>,
) -> T {
    let metric = metric.expect("the name is valid");
    registry.register(Box::new(metric.clone())).expect("nothing else has this name");
    metric
}
