//! Counters of watchers and events.

use etcd_metrics::{Counter, Gauge};

/// The counters of a hub.
#[derive(Debug, Default)]
pub struct Metrics {
    /// Open watchers.
    pub watchers: Gauge,
    /// Queued changes, counted once for each watcher.
    pub pending: Gauge,
    /// Changes that were delivered to watchers.
    pub events: Counter,
    /// How often an unsynced watcher was examined, or took part in a read of the storage.
    pub visited: Counter,
}
