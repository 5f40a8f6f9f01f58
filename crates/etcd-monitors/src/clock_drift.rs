//! Logs jumps of the wall clock, and its drift from the clocks of other members. Tells Raft the leader's time.
//!
//! Elections and leases do not use that clock, but certificates, signed tokens and the log's times do.

use std::collections::BTreeMap;
use std::time::{Duration, SystemTime};

use etcd_apply::{Reply, Views};
use etcd_gateway::TIME_HEADER;
use etcd_logging::REMINDER_INTERVAL;
use etcd_membership::{Member, MemberId};
use etcd_mvcc::ClockJumps;
use etcd_raft::{RaftInternals, Status};
use etcd_transport::Dialer;
use futures_util::future::BoxFuture;
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep};

/// Greater differences are logged (etcd: 1 s).
const TOLERANCE: Duration = Duration::from_secs(1);
const SAMPLE_INTERVAL: Duration = Duration::from_secs(1);
/// How often other members are asked for their time, besides after a jump (etcd: 30 s).
const PROBE_INTERVAL: Duration = Duration::from_secs(30);
/// Invariant: at most twice [`TOLERANCE`], since a probe errs by up to half its round trip.
const PROBE_TIMEOUT: Duration = Duration::from_secs(1);

/// Runs until it is dropped.
pub fn monitor(raft: RaftInternals<Reply>, views: Views, dialer: Dialer) -> BoxFuture<'static, ()> {
    Box::pin(async move {
        let mut logged_at = BTreeMap::<MemberId, Instant>::new();
        let (mut sampled_at, mut time) = (Instant::now(), SystemTime::now());
        let mut probed_at = sampled_at;
        let mut followed = None;
        loop {
            sleep(SAMPLE_INTERVAL).await;
            let expected = time + sampled_at.elapsed();
            (sampled_at, time) = (Instant::now(), SystemTime::now());
            let jump = distance(time, expected);
            if jump > TOLERANCE {
                let direction = if time > expected { "forward" } else { "backward" };
                tracing::warn!(by = ?jump, direction, "the system clock has jumped");
            }
            let probes_all = jump > TOLERANCE || probed_at.elapsed() >= PROBE_INTERVAL;
            if probes_all {
                probed_at = sampled_at;
            }
            let Status { member: own, leader, .. } = raft.status();
            let clock = leaders_clock(leader.filter(|id| *id != own), &views).await;
            let is_new_clock = followed != clock;
            let is_due = |id| id != own && (probes_all || is_new_clock && leader == Some(id));
            let cluster = views.cluster();
            logged_at.retain(|id, _| cluster.members.get(*id).is_some());
            for peer in cluster.members.iter().filter(|member| is_due(member.id)) {
                let Some((ahead_micros, rtt)) = probe(&dialer, peer).await else { continue };
                let id = peer.id;
                raft.set_clock_of(id, proven(ahead_micros, rtt));
                if leader == Some(id) {
                    followed.clone_from(&clock);
                }
                let clock_drift = Duration::from_micros(ahead_micros.unsigned_abs());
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

/// Identifies the clock that dates the log: it changes with the leader, and with each jump.
async fn leaders_clock(leader: Option<MemberId>, views: &Views) -> Option<(MemberId, ClockJumps)> {
    let storage = views.storage.clone();
    Some((leader?, spawn_blocking(move || ClockJumps::load(&storage)).await.ok()?.ok()?))
}

/// By how many microseconds a member's clock is ahead, and the round trip. `None` if it does not tell its
/// time soon.
async fn probe(dialer: &Dialer, peer: &Member) -> Option<(i64, Duration)> {
    for url in &peer.peer_urls {
        let (sent_at, time) = (Instant::now(), SystemTime::now());
        let Ok(response) = dialer.get(url, "/version", PROBE_TIMEOUT).await else { continue };
        let round_trip = sent_at.elapsed();
        let theirs = response.headers().get(TIME_HEADER)?.to_str().ok()?;
        let theirs = humantime::parse_rfc3339(theirs).ok()?;
        let own = time + round_trip / 2;
        let drift = distance(theirs, own).as_micros() as i64;
        // This process may have been paused.
        return (round_trip <= PROBE_TIMEOUT)
            .then_some((if theirs < own { -drift } else { drift }, round_trip));
    }
    None
}

/// The part of a drift that the error of its probe does not explain. Members tell whole milliseconds.
fn proven(drift_micros: i64, round_trip: Duration) -> i64 {
    let error = (round_trip / 2 + Duration::from_millis(1)).as_micros() as i64;
    drift_micros - drift_micros.clamp(-error, error)
}

fn distance(one: SystemTime, other: SystemTime) -> Duration {
    one.duration_since(other).unwrap_or_else(|earlier| earlier.duration())
}
