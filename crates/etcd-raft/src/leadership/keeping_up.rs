//! How long each member has kept up with this leader.

use std::collections::BTreeMap;
use std::time::Duration;

use openraft::Instant as _;
use tokio::time::{Instant, sleep};

use crate::leadership::leader::{Leader, LeaderWatch};
use crate::openraft_types::LogId;
use crate::outbound::Peers;

/// Samples are counted, not timed, so a pause of this process proves nothing about another member.
const SAMPLES_PER_TIMEOUT: u32 = 2;

/// A member keeps up while it stays connected, answers heartbeats, has disk space, and has at each sample
/// what was committed at the one before.
pub(crate) struct KeepingUp {
    leader: LeaderWatch,
    peers: Peers,
    election_timeout: Duration,
    previous: Option<Sample>,
    /// The samples in a row that each member has passed. Empty unless this member leads.
    passed: BTreeMap<u64, u32>,
}

struct Sample {
    at: Instant,
    term: u64,
    committed: Option<LogId>,
}

impl KeepingUp {
    pub(crate) fn new(leader: LeaderWatch, peers: Peers, election_timeout: Duration) -> KeepingUp {
        KeepingUp { leader, peers, election_timeout, previous: None, passed: BTreeMap::new() }
    }

    /// Waits for the next sample, and takes it.
    pub(crate) async fn sample(&mut self) {
        sleep(self.election_timeout / SAMPLES_PER_TIMEOUT).await;
        let (previous, passed) = (self.previous.take(), std::mem::take(&mut self.passed));
        let (Leader::This, term) = self.leader.current_with_term() else { return };
        let (committed, matched, heartbeats) = self.leader.metrics.with(|metrics| {
            (metrics.local_committed, metrics.replication.clone(), metrics.heartbeat.clone())
        });
        self.previous = Some(Sample { at: Instant::now(), term, committed });
        let Some(previous) = previous.filter(|previous| previous.term == term) else { return };
        for (id, matched) in matched.into_iter().flatten() {
            let heartbeat = heartbeats.as_ref().and_then(|all| all.get(&id)?.as_ref());
            if matched.is_some()
                && matched >= previous.committed
                && heartbeat.is_some_and(|sent| sent.elapsed() < self.election_timeout)
                && self.peers.is_connected_since(id, previous.at)
                // A stream that the member has opened does not show that others can reach it.
                && self.peers.disconnected_for(id).is_zero()
                && self.peers.disk_spaces().may_lead(id)
            {
                self.passed.insert(id, passed.get(&id).map_or(1, |count| count.saturating_add(1)));
            }
        }
    }

    /// Whether a member has passed the last sample, and all of so many election timeouts.
    pub(crate) fn has_kept_up(&self, member: u64, timeouts: u32) -> bool {
        self.passed.get(&member).is_some_and(|passed| *passed >= timeouts * SAMPLES_PER_TIMEOUT)
    }
}
