//! Tracks which member was the leader when, by polling their status.

use etcd_proto::etcdserverpb as pb;
use etcd_tests::lease_expiry;
use pb::maintenance_client::MaintenanceClient;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};
use tonic::transport::{Channel, Endpoint};

const POLL_INTERVAL: Duration = Duration::from_millis(50);
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(5);

/// The leaderships so far, oldest first. Cheap to clone.
#[derive(Clone, Default)]
pub(crate) struct Leaderships {
    seen: Arc<Mutex<Vec<Leadership>>>,
}

/// The period in which one member was the leader.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Leadership {
    pub(crate) member: u64,
    pub(crate) term: u64,
    /// When the member was first seen as the leader; it was elected earlier.
    pub(crate) first_seen: Instant,
    /// When the member was last seen as the leader.
    pub(crate) last_seen: Instant,
    /// Whether the member was killed, or reported that it is no longer the leader.
    pub(crate) is_over: bool,
}

impl Leadership {
    /// Returns the observed interval.
    pub(crate) fn time(&self) -> lease_expiry::Leadership {
        lease_expiry::Leadership { first_seen: self.first_seen, last_seen: self.last_seen }
    }
}

/// The relevant fields of a status response.
struct Sample {
    member: u64,
    is_leader: bool,
    /// The term of the last applied entry. A new leader reports the previous term until it has
    /// applied its first entry.
    term: u64,
}

impl Leaderships {
    /// Polls one member until the runtime stops.
    pub(crate) async fn poll_member(self, url: String, slowdown: u32) {
        let endpoint = Endpoint::from_shared(url).expect("a URL").connect_timeout(RESPONSE_TIMEOUT);
        let mut client = MaintenanceClient::new(endpoint.connect_lazy());
        let mut ticks = tokio::time::interval(POLL_INTERVAL * slowdown);
        ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        loop {
            ticks.tick().await;
            if let Some(sample) = fetch_sample(&mut client).await {
                self.record(&sample, Instant::now());
            }
        }
    }

    /// Records that the leader was killed.
    pub(crate) fn end(&self) {
        let mut seen = self.seen.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(leadership) = seen.last_mut() {
            leadership.is_over = true;
        }
    }

    fn record(&self, sample: &Sample, now: Instant) {
        let &Sample { member, is_leader, term } = sample;
        let mut seen = self.seen.lock().unwrap_or_else(PoisonError::into_inner);
        match seen.last_mut() {
            Some(leadership) if !is_leader => leadership.is_over |= leadership.member == member,
            None if !is_leader => {}
            Some(leadership) if leadership.term == term => {
                if leadership.member == member && !leadership.is_over {
                    leadership.last_seen = now;
                }
            }
            // A stale leader does not know yet that it was replaced.
            Some(leadership) if leadership.term > term => {}
            _ => {
                seen.push(Leadership {
                    member,
                    term,
                    first_seen: now,
                    last_seen: now,
                    is_over: false,
                });
            }
        }
    }

    pub(crate) fn all(&self) -> Vec<Leadership> {
        self.seen.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }
}

async fn fetch_sample(client: &mut MaintenanceClient<Channel>) -> Option<Sample> {
    let response =
        tokio::time::timeout(RESPONSE_TIMEOUT, client.status(pb::StatusRequest {})).await;
    let status = response.ok()?.ok()?.into_inner();
    let member = status.header?.member_id;
    Some(Sample { member, is_leader: status.leader == member, term: status.raft_term })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Records `samples` one second apart; member 0 means that the leader is killed. Returns each
    /// leadership's term and the seconds at which it was first and last seen.
    fn leaderships(samples: &[(u64, bool, u64)]) -> Vec<(u64, u64, u64)> {
        let (leaderships, start) = (Leaderships::default(), Instant::now());
        for (&(member, is_leader, term), after) in samples.iter().zip(0..) {
            match member {
                0 => leaderships.end(),
                _ => leaderships.record(
                    &Sample { member, is_leader, term },
                    start + Duration::from_secs(after),
                ),
            }
        }
        let after = |moment: Instant| (moment - start).as_secs();
        let all = leaderships.all().into_iter();
        all.map(|leadership| {
            (leadership.term, after(leadership.first_seen), after(leadership.last_seen))
        })
        .collect()
    }

    #[test]
    fn a_new_leader_that_still_reports_the_old_term_does_not_extend_that_term() {
        let samples = [(1, true, 2), (1, true, 2), (2, false, 2), (2, true, 2), (2, true, 3)];
        assert_eq!(leaderships(&samples), [(2, 0, 1), (3, 4, 4)]);
        let killed = [(1, true, 2), (0, false, 0), (1, true, 2), (1, true, 3), (1, true, 3)];
        assert_eq!(leaderships(&killed), [(2, 0, 0), (3, 3, 4)], "elected again after its death");
        let stepped_down = [(1, true, 2), (1, false, 2), (1, true, 2), (1, true, 3)];
        assert_eq!(leaderships(&stepped_down), [(2, 0, 0), (3, 3, 3)], "elected again");
    }

    #[test]
    fn a_stale_leader_starts_no_leadership() {
        assert_eq!(
            leaderships(&[(1, true, 2), (2, true, 3), (1, true, 2)]),
            [(2, 0, 0), (3, 1, 1)]
        );
    }
}
