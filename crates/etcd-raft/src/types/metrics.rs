//! The metrics of the consensus, with the meanings that they have in etcd.

use std::collections::BTreeMap;
use std::sync::Arc;

use etcd_membership::MemberId;
use etcd_metrics::{Buckets, Counter, Gauge, Histogram};
use parking_lot::Mutex;

/// The buckets of round-trip times.
const ROUND_TRIPS: Buckets = Buckets::seconds(0.0001, 16);
/// The buckets of the times that snapshots take.
const SNAPSHOTS: Buckets = Buckets::seconds(0.1, 10);
/// The buckets of the times that syncs take.
const SYNCS: Buckets = Buckets::seconds(0.001, 14);

/// The most members with metrics.
const PEERS: usize = 1024;

/// Metrics since the start of the member.
#[derive(Debug)]
pub struct Metrics {
    /// Proposals on this member that failed, or were not applied in time.
    pub proposals_failed: Counter,
    /// Read index rounds that failed because a new leader became known.
    pub barriers_failed: Counter,
    /// Read index requests without a response in time.
    pub barriers_slow: Counter,
    /// Heartbeats that a leader sent more than two intervals after the previous one.
    pub late_heartbeats: Counter,
    /// Snapshots that are being installed.
    pub installing: Gauge,
    /// The time to receive and write a snapshot.
    pub snapshot_saves: Histogram,
    /// The time to sync a file of a received snapshot.
    pub snapshot_syncs: Histogram,
    peers: Mutex<BTreeMap<MemberId, Arc<PeerMetrics>>>,
}

/// The metrics of the connections to another member.
#[derive(Debug)]
pub struct PeerMetrics {
    /// Open connections in both directions.
    pub connections: Gauge,
    /// How often the last open connection was lost.
    pub losses: Counter,
    /// Bytes of messages to it.
    pub sent_bytes: Counter,
    /// Failed attempts to connect to it, and broken connections to it.
    pub send_failures: Counter,
    /// Bytes of messages from it.
    pub received_bytes: Counter,
    /// Broken connections from it.
    pub receive_failures: Counter,
    /// The time from a heartbeat to its response.
    pub round_trips: Histogram,
    /// Snapshots to it.
    pub snapshots_sent: Transfers,
    /// Snapshots from it.
    pub snapshots_received: Transfers,
}

/// Snapshots in one direction.
#[derive(Debug)]
pub struct Transfers {
    /// Snapshots in progress.
    pub under_way: Gauge,
    /// Snapshots that were transferred.
    pub succeeded: Counter,
    /// Snapshots that failed.
    pub failed: Counter,
    /// The times of the successful ones.
    pub times: Histogram,
}

impl Default for Metrics {
    fn default() -> Metrics {
        Metrics {
            proposals_failed: Counter::new(),
            barriers_failed: Counter::new(),
            barriers_slow: Counter::new(),
            late_heartbeats: Counter::new(),
            installing: Gauge::default(),
            snapshot_saves: Histogram::new(SNAPSHOTS),
            snapshot_syncs: Histogram::new(SYNCS),
            peers: Mutex::default(),
        }
    }
}

impl Default for PeerMetrics {
    fn default() -> PeerMetrics {
        PeerMetrics {
            connections: Gauge::default(),
            losses: Counter::new(),
            sent_bytes: Counter::new(),
            send_failures: Counter::new(),
            received_bytes: Counter::new(),
            receive_failures: Counter::new(),
            round_trips: Histogram::new(ROUND_TRIPS),
            snapshots_sent: Transfers::default(),
            snapshots_received: Transfers::default(),
        }
    }
}

impl Default for Transfers {
    fn default() -> Transfers {
        Transfers {
            under_way: Gauge::default(),
            succeeded: Counter::new(),
            failed: Counter::new(),
            times: Histogram::new(SNAPSHOTS),
        }
    }
}

impl Metrics {
    /// The metrics of another member. They are created if necessary.
    pub(crate) fn peer(&self, member: MemberId) -> Arc<PeerMetrics> {
        let mut peers = self.peers.lock();
        if let Some(metrics) = peers.get(&member) {
            return metrics.clone();
        }
        let metrics = Arc::<PeerMetrics>::default();
        if peers.len() < PEERS {
            peers.insert(member, metrics.clone());
        }
        metrics
    }

    /// The metrics of all other members that this one has had connections with.
    pub fn peers(&self) -> Vec<(MemberId, Arc<PeerMetrics>)> {
        let peers = self.peers.lock();
        peers.iter().map(|(member, metrics)| (*member, metrics.clone())).collect()
    }
}

impl PeerMetrics {
    pub(crate) fn connected(&self) {
        self.connections.add(1);
    }

    pub(crate) fn disconnected(&self) {
        self.connections.sub(1);
        if self.connections.get() == 0 {
            self.losses.increment();
        }
    }
}

impl Transfers {
    /// Counts a transfer, its result and its time.
    pub(crate) async fn count<T, E>(
        &self,
        work: impl Future<Output = Result<T, E>>,
    ) -> Result<T, E> {
        let _under_way = self.under_way.hold();
        let started = etcd_metrics::Stopwatch::start();
        let result = work.await;
        match &result {
            Ok(_) => {
                self.succeeded.increment();
                self.times.record_duration(started.elapsed());
            }
            Err(_) => self.failed.increment(),
        }
        result
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_member_is_lost_with_its_last_connection() {
        let metrics = Metrics::default();
        let peer = metrics.peer(MemberId(7));
        peer.connected();
        metrics.peer(MemberId(7)).connected();
        peer.disconnected();
        assert_eq!((peer.connections.get(), peer.losses.get()), (1, 0));
        peer.disconnected();
        assert_eq!((peer.connections.get(), peer.losses.get()), (0, 1));
        assert_eq!(metrics.peers().len(), 1);
    }

    #[tokio::test]
    async fn a_transfer_is_counted_by_its_end() {
        let transfers = Transfers::default();
        let seen = async {
            assert_eq!(transfers.under_way.get(), 1);
            Ok::<_, ()>(())
        };
        assert_eq!(transfers.count(seen).await, Ok(()));
        assert_eq!(transfers.count(async { Err::<(), _>(7) }).await, Err(7));
        assert_eq!((transfers.succeeded.get(), transfers.failed.get()), (1, 1));
        assert_eq!((transfers.under_way.get(), transfers.times.distribution().count), (0, 1));
    }
}
