//! Makes disks, links and new connections steadily slow, and checks that the cluster still serves.

use std::time::Duration;

use futures_util::future::join_all;
use tokio::time::{Instant, sleep, timeout};

use crate::cluster::Cluster;
use crate::disk::{Crash, Speed};

/// The deadline of a request: several syncs and round trips.
const DEADLINE: Duration = Duration::from_secs(30);
/// How long a member may take to serve: several elections.
const LIMIT: Duration = Duration::from_secs(120);

/// What is slow until the cluster is healed.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Slowness {
    /// The number of members with slow syncs. The leader is the first of them.
    pub(crate) disks: usize,
    pub(crate) sync: Duration,
    pub(crate) round_trip: Duration,
    pub(crate) connect_delay: Duration,
}

impl Cluster {
    pub(crate) fn slow_down(&self, slowness: Slowness) {
        tracing::info!(?slowness);
        self.network.change(|faults| {
            faults.round_trip = slowness.round_trip;
            faults.connect_delay = slowness.connect_delay;
        });
        let followers = &self.ids() - &[self.leader()].into();
        for id in [self.leader()].into_iter().chain(followers).take(slowness.disks) {
            self.sync_times.lock().insert(id, slowness.sync);
            if let Some(member) = self.member(id) {
                member.disk.log_speed.send_replace(Speed::Steady(slowness.sync));
            }
        }
    }

    pub(crate) async fn restart_all(&self) {
        self.crash(self.ids(), Crash::Kill).await;
        for id in self.ids() {
            self.start(id).await;
        }
    }

    /// Makes a write and a read at each running member. Returns whether all succeeded.
    pub(crate) async fn serves_slowly(&self) -> bool {
        let members = self.ids().into_iter().filter_map(|id| self.member(id));
        let requests = members.map(|member| async move {
            member.propose(&[], Instant::now() + DEADLINE).await
                && member.read_until(Instant::now() + DEADLINE).await
        });
        join_all(requests).await.into_iter().all(|has_served| has_served)
    }

    pub(crate) async fn assert_serves_slowly(&self) {
        self.assert_serves_within(LIMIT).await;
    }

    pub(crate) async fn assert_serves_within(&self, limit: Duration) {
        let serving = async {
            while !self.serves_slowly().await {
                sleep(Duration::from_millis(100)).await;
            }
        };
        let served = timeout(limit, serving).await;
        assert!(served.is_ok(), "liveness: a slow cluster does not serve: {:?}", self.statuses());
    }
}
