//! Checks that the lease of a dead client ends. Each member runs a real lessor, and drives it as the server does.

use std::time::Duration;

use etcd_lease::{Clock, Leadership, Lessor};
use etcd_storage::Batch;
use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use tokio::time::{Instant, sleep, timeout};

use crate::cluster::{Cluster, ELECTION_TIMEOUT};
use crate::member::Member;

const POLL_INTERVAL: Duration = Duration::from_millis(100);

impl Cluster {
    /// Asserts that a leader revokes a lease that nobody renews: not before its time, and at most `delay` later.
    pub(crate) async fn assert_lease_ends(&self, ttl_seconds: u32, delay: Duration) {
        let (start, ttl) = (Instant::now(), Duration::from_secs(ttl_seconds.into()));
        let members = self.ids().into_iter().filter_map(|id| self.member(id));
        let mut expiries: FuturesUnordered<_> =
            members.filter(|it| !it.is_stray).map(|it| it.expire_lease(ttl_seconds)).collect();
        let ended = timeout(ttl + delay, expiries.next()).await;
        assert_eq!(ended, Ok(Some(())), "liveness: a lease does not end: {:?}", self.statuses());
        assert!(start.elapsed() >= ttl, "safety: a lease has ended early");
        tracing::info!(took = ?start.elapsed(), "a lease has ended");
    }

    /// Asserts the same while the round trip rises to `peak` within `rise`, in every five seconds. Nothing is lost.
    pub(crate) async fn assert_lease_ends_during_spikes(&self, peak: Duration, rise: Duration) {
        // A follower that is still dialling when the round trip rises reports that, and its leader hands over.
        sleep(ELECTION_TIMEOUT * 2).await;
        tracing::info!(?peak, ?rise, "spikes");
        let spikes = async {
            for step in (0..50).cycle() {
                let risen = (POLL_INTERVAL * step).div_duration_f64(rise).min(1.0);
                let round_trip = if step < 35 { peak.mul_f64(risen) } else { Duration::ZERO };
                self.network.change(|faults| faults.round_trip = round_trip);
                sleep(POLL_INTERVAL).await;
            }
        };
        tokio::select! {
            () = self.assert_lease_ends(6, ELECTION_TIMEOUT * 2 + peak * 6) => {}
            () = spikes => {}
        }
        self.heal();
        // Delayed messages hold up later ones.
        sleep(peak).await;
    }
}

impl Member {
    async fn expire_lease(self, ttl_seconds: u32) {
        let clock = Clock::manual();
        let (lessor, mut writer) = Lessor::open(&self.storage, [], clock.clone()).expect("a state");
        writer.grant(1, ttl_seconds.into(), &mut Batch::new()).expect("a lease");
        loop {
            let (polled_at, status) = (Instant::now(), self.raft.status());
            if status.is_leader() && status.applied.term == status.term {
                let (term, extension) = (status.term, ELECTION_TIMEOUT);
                lessor.promote(Leadership { term, extension, checkpoint_interval: None });
                lessor.set_time_without_quorum(term, self.raft.time_without_quorum(term));
                if !lessor.due(1, Duration::ZERO).ids.is_empty()
                    && self.raft.confirm_leader().await.is_some()
                    && self.propose_expiry().await
                {
                    return;
                }
            }
            sleep(POLL_INTERVAL).await;
            clock.advance(polled_at.elapsed());
        }
    }
}
