//! Logs jumps of the wall clock, and its drift from the clocks of other members.
//!
//! Raft and leases do not use that clock, but certificates, signed tokens and the log's times do.

use std::collections::BTreeMap;
use std::time::{Duration, SystemTime};

use etcd_apply::Views;
use etcd_gateway::TIME_HEADER;
use etcd_logging::REMINDER_INTERVAL;
use etcd_membership::{Member, MemberId};
use etcd_transport::Dialer;
use futures_util::future::BoxFuture;
use tokio::time::{Instant, sleep};

/// Greater differences are logged (etcd: 1 s).
const TOLERANCE: Duration = Duration::from_secs(1);
const SAMPLE_INTERVAL: Duration = Duration::from_secs(1);
/// How often other members are asked for their time, besides after a jump (etcd: 30 s).
const PROBE_INTERVAL: Duration = Duration::from_secs(30);
/// Invariant: at most twice [`TOLERANCE`], since a probe errs by up to half its round trip.
const PROBE_TIMEOUT: Duration = Duration::from_secs(1);

/// Runs until it is dropped.
pub fn monitor(own: MemberId, views: Views, dialer: Dialer) -> BoxFuture<'static, ()> {
    Box::pin(async move {
        let mut logged_at = BTreeMap::<MemberId, Instant>::new();
        let (mut sampled_at, mut time) = (Instant::now(), SystemTime::now());
        let mut probed_at = sampled_at;
        loop {
            sleep(SAMPLE_INTERVAL).await;
            let expected = time + sampled_at.elapsed();
            (sampled_at, time) = (Instant::now(), SystemTime::now());
            let jump = distance(time, expected);
            if jump > TOLERANCE {
                let direction = if time > expected { "forward" } else { "backward" };
                tracing::warn!(by = ?jump, direction, "the system clock has jumped");
            } else if probed_at.elapsed() < PROBE_INTERVAL {
                continue;
            }
            probed_at = sampled_at;
            let cluster = views.cluster();
            logged_at.retain(|id, _| cluster.members.get(*id).is_some());
            for peer in cluster.members.iter().filter(|member| member.id != own) {
                let Some((clock_drift, rtt)) = probe(&dialer, peer).await else { continue };
                let id = peer.id;
                if clock_drift <= TOLERANCE {
                    if logged_at.remove(&id).is_some() {
                        tracing::info!(remote_peer_id = %id, "the clocks agree again");
                    }
                } else if logged_at.get(&id).is_none_or(|at| at.elapsed() >= REMINDER_INTERVAL) {
                    tracing::warn!(remote_peer_id = %id, ?clock_drift, ?rtt, "prober found high clock drift");
                    logged_at.insert(id, Instant::now());
                }
            }
        }
    })
}

/// The drift of a member's clock, and the round trip. `None` if it does not tell its time soon.
async fn probe(dialer: &Dialer, peer: &Member) -> Option<(Duration, Duration)> {
    for url in &peer.peer_urls {
        let (sent_at, time) = (Instant::now(), SystemTime::now());
        let Ok(response) = dialer.get(url, "/version", PROBE_TIMEOUT).await else { continue };
        let round_trip = sent_at.elapsed();
        let theirs = response.headers().get(TIME_HEADER)?.to_str().ok()?;
        let drift = distance(humantime::parse_rfc3339(theirs).ok()?, time + round_trip / 2);
        // This process may have been paused.
        return (round_trip <= PROBE_TIMEOUT).then_some((drift, round_trip));
    }
    None
}

fn distance(one: SystemTime, other: SystemTime) -> Duration {
    one.duration_since(other).unwrap_or_else(|earlier| earlier.duration())
}
