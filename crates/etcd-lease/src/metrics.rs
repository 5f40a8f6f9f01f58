//! Counters of leases.

use etcd_metrics::{Buckets, Counter, Histogram};

/// Metrics of the leases since this member was started.
#[derive(Debug)]
pub struct Metrics {
    /// Leases that were granted.
    pub granted: Counter,
    /// Leases that were revoked, including expired ones.
    pub revoked: Counter,
    /// Renewals by this member as the leader.
    pub renewed: Counter,
    /// The granted times to live in seconds.
    pub ttls: Histogram,
}

impl Default for Metrics {
    fn default() -> Metrics {
        Metrics {
            granted: Counter::new(),
            revoked: Counter::new(),
            renewed: Counter::new(),
            ttls: Histogram::new(Buckets::numbers(1.0, 24)),
        }
    }
}
