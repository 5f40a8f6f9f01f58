//! When followers last confirmed that this member leads.
//!
//! Openraft keeps the times at which confirmed requests were sent, which reads need. Whether a quorum still follows
//! depends on when the responses arrive, however long they took. Openraft also misses the responses to repeated
//! heartbeats.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use etcd_proto::raftpb::MessageType;
use openraft::RaftMetrics;
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::openraft_types::TypeConfig;

/// The confirmations of the last term in which this member led. Cheap to clone.
#[derive(Clone, Default)]
pub(crate) struct Confirmations(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    term: u64,
    followers: BTreeMap<u64, Follower>,
}

struct Follower {
    /// When the latest request was sent that it has accepted.
    sent: Instant,
    /// When its latest response arrived.
    received: Instant,
    /// How long its last response to a heartbeat took.
    round_trip: Duration,
    /// The same for an append, which includes its sync.
    append_time: Duration,
}

impl Confirmations {
    /// Notes that a follower has just accepted a request of `term` that was sent at this time.
    pub(crate) fn record(&self, follower: u64, term: u64, kind: MessageType, sent: Instant) {
        let (received, mut state) = (Instant::now(), self.0.lock());
        if term > state.term {
            *state = State { term, followers: BTreeMap::new() };
        }
        if term == state.term {
            let (round_trip, append_time) = Default::default();
            let new = Follower { sent, received, round_trip, append_time };
            let follower = state.followers.entry(follower).or_insert(new);
            (follower.sent, follower.received) = (sent.max(follower.sent), received);
            match kind {
                MessageType::MsgHeartbeat => follower.round_trip = received - sent,
                _ => follower.append_time = received - sent,
            }
        }
    }

    /// The latest time after which a quorum still followed this member in its current term.
    pub(crate) fn sent(&self, metrics: &RaftMetrics<TypeConfig>) -> Option<Instant> {
        self.by_quorum(metrics, |follower| follower.sent)
    }

    /// The latest time since which a quorum has responded in this member's current term.
    pub(crate) fn received(&self, metrics: &RaftMetrics<TypeConfig>) -> Option<Instant> {
        self.by_quorum(metrics, |follower| follower.received)
    }

    pub(crate) fn has_responded_after(&self, follower: u64, moment: Instant) -> bool {
        self.0.lock().followers.get(&follower).is_some_and(|it| it.received > moment)
    }

    /// How long a follower took for its last heartbeat or append, whichever is longer.
    pub(crate) fn response_time(&self, follower: u64) -> Duration {
        let state = self.0.lock();
        state
            .followers
            .get(&follower)
            .map_or(Duration::ZERO, |it| it.round_trip.max(it.append_time))
    }

    fn by_quorum(
        &self,
        metrics: &RaftMetrics<TypeConfig>,
        time: fn(&Follower) -> Instant,
    ) -> Option<Instant> {
        let configs = metrics.membership_config.membership().get_joint_config();
        configs
            .iter()
            .map(|voters| self.by_majority(metrics.current_term, metrics.id, voters, time))
            .min()?
    }

    fn by_majority(
        &self,
        term: u64,
        own: u64,
        voters: &BTreeSet<u64>,
        time: fn(&Follower) -> Instant,
    ) -> Option<Instant> {
        let (now, state) = (Instant::now(), self.0.lock());
        let times = voters.iter().filter_map(|voter| match *voter == own {
            true => Some(now),
            false => state.followers.get(voter).map(time).filter(|_| state.term == term),
        });
        let confirmed_since = |time: &Instant| times.clone().filter(|other| other >= time).count();
        times.clone().filter(|time| confirmed_since(time) > voters.len() / 2).max()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn only_a_majority_of_voters_in_the_same_term_confirms() {
        let (start, confirmations) = (Instant::now(), Confirmations::default());
        let at = |second| start + Duration::from_secs(second);
        tokio::time::advance(Duration::from_secs(60)).await;
        let of_five = |term| confirmations.by_majority(term, 1, &(1..=5).collect(), |it| it.sent);
        let record = |id, term, sent| confirmations.record(id, term, MessageType::MsgApp, sent);
        record(2, 7, at(20));
        record(9, 7, at(50));
        record(3, 6, at(50));
        assert_eq!(of_five(7), None);
        record(3, 7, at(30));
        record(2, 7, at(10));
        assert_eq!((of_five(7), of_five(8)), (Some(at(20)), None));
        record(4, 8, at(40));
        assert_eq!(of_five(8), None);
        assert_eq!(confirmations.by_majority(9, 1, &[1].into(), |it| it.sent), Some(at(60)));
    }
}
