//! A client that continuously checks that renewed leases and their keys exist.

use super::history::{History, Lease};
use etcd_proto::etcdserverpb as pb;
use pb::kv_client::KvClient;
use pb::lease_client::LeaseClient;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};
use tonic::transport::{Channel, Endpoint};

const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// A member without a leader does not respond; the reader tries again later.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(1);

/// Cheap to clone; clones share the response count.
#[derive(Clone)]
pub(crate) struct Reader {
    history: History,
    interval: Duration,
    responses: Arc<AtomicU64>,
}

impl Reader {
    pub(crate) fn new(history: &History, slowdown: u32) -> Reader {
        Reader {
            history: history.clone(),
            interval: POLL_INTERVAL * slowdown,
            responses: Arc::default(),
        }
    }

    /// Returns the number of responses received.
    pub(crate) fn responses(&self) -> u64 {
        self.responses.load(Ordering::Relaxed)
    }

    /// Queries one member for random leases among the first `leases`, until the runtime stops.
    pub(crate) async fn poll_member(self, url: String, leases: usize, seed: u64) {
        let mut random = StdRng::seed_from_u64(seed);
        let endpoint = Endpoint::from_shared(url).expect("a URL").connect_timeout(RESPONSE_TIMEOUT);
        let channel = endpoint.connect_lazy();
        let mut ticks = tokio::time::interval(self.interval);
        ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        loop {
            ticks.tick().await;
            let Some((id, lease)) = self.history.nth(random.random_range(0..leases)) else {
                continue;
            };
            if self.history.is_abandoned_at(&lease, Instant::now()) {
                continue;
            }
            let (response, count) = tokio::join!(
                tokio::time::timeout(RESPONSE_TIMEOUT, time_to_live(&channel, id)),
                tokio::time::timeout(RESPONSE_TIMEOUT, count(&channel, &lease.keys[0])),
            );
            if lease.renewed.elapsed() >= lease.ttl {
                // The renewal is overdue, so the lease may have expired legitimately.
                continue;
            }
            if let Ok(Some(response)) = response {
                self.check_ttl(&lease, &response);
            }
            if let Ok(Some(count)) = count {
                self.responses.fetch_add(1, Ordering::Relaxed);
                if count != 1 {
                    self.history.report_violation(format!("{:?} is gone", lease.keys[0]));
                }
            }
        }
    }

    fn check_ttl(&self, lease: &Lease, response: &pb::LeaseTimeToLiveResponse) {
        self.responses.fetch_add(1, Ordering::Relaxed);
        let granted = i64::try_from(lease.ttl.as_secs()).expect("the TTL came from an i64");
        let mut keys: Vec<&[u8]> = response.keys.iter().map(|key| &key[..]).collect();
        keys.sort_unstable();
        let expected: Vec<&[u8]> = lease.keys.iter().map(String::as_bytes).collect();
        // The remaining TTL is rounded down.
        let least = i64::from(lease.renewed.elapsed() + Duration::from_secs(1) < lease.ttl);
        if response.ttl < least || response.granted_ttl != granted || keys != expected {
            self.history.report_violation(format!("{lease:?} got {response:?}"));
        }
    }
}

async fn time_to_live(channel: &Channel, id: i64) -> Option<pb::LeaseTimeToLiveResponse> {
    let request = pb::LeaseTimeToLiveRequest { id, keys: true };
    let response = LeaseClient::new(channel.clone()).lease_time_to_live(request).await;
    response.ok().map(tonic::Response::into_inner)
}

/// Returns 1 if the key exists and 0 if not, by a linearizable read.
async fn count(channel: &Channel, key: &str) -> Option<i64> {
    let request = pb::RangeRequest {
        key: bytes::Bytes::copy_from_slice(key.as_bytes()),
        count_only: true,
        ..pb::RangeRequest::default()
    };
    let response = KvClient::new(channel.clone()).range(request).await;
    response.ok().map(|response| response.into_inner().count)
}
