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
#[derive(Clone)]
pub(crate) struct Confirmations {
    /// A quorum that does not respond for longer than this is silent.
    election_timeout: Duration,
    state: Arc<Mutex<State>>,
}

#[derive(Default)]
struct State {
    term: u64,
    followers: BTreeMap<u64, Follower>,
    /// How often the quorum was found silent.
    silences: u64,
    last_check: Option<Check>,
}

/// The time and the voters of a call of [`Confirmations::silences`].
struct Check {
    at: Instant,
    own: u64,
    /// Two sets during a joint consensus.
    voters: Vec<BTreeSet<u64>>,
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
    pub(crate) fn new(election_timeout: Duration) -> Confirmations {
        Confirmations { election_timeout, state: Arc::default() }
    }

    /// Notes that a follower has just accepted a request of `term` that was sent at this time.
    pub(crate) fn record(&self, follower: u64, term: u64, kind: MessageType, sent: Instant) {
        let (received, mut state) = (Instant::now(), self.state.lock());
        if state.enter(term) {
            // Only the response of a follower that was silent can end a silence of the quorum.
            let last = state.followers.get(&follower).map(|it| it.received);
            if last.is_none_or(|last| received - last > self.election_timeout) {
                state.count_silence(self.election_timeout);
            }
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

    /// A number that grows in `term` while no quorum has responded for an election timeout, and at the end of such a
    /// time. The leader must call it several times in each timeout: a longer gap counts as a pause of its process.
    pub(crate) fn silences(&self, term: u64, own: u64, voters: Vec<BTreeSet<u64>>) -> u64 {
        let mut state = self.state.lock();
        if !state.enter(term) {
            return 0;
        }
        state.count_silence(self.election_timeout);
        state.last_check = Some(Check { at: Instant::now(), own, voters });
        state.silences
    }

    pub(crate) fn has_responded_after(&self, follower: u64, moment: Instant) -> bool {
        self.state.lock().followers.get(&follower).is_some_and(|it| it.received > moment)
    }

    /// How long a follower took for its last heartbeat or append, whichever is longer.
    pub(crate) fn response_time(&self, follower: u64) -> Duration {
        let state = self.state.lock();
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
        let voters = metrics.membership_config.membership().get_joint_config();
        self.state.lock().by_quorum(metrics.current_term, metrics.id, voters, time)
    }
}

impl State {
    /// Starts anew in a later term. Returns whether the state is that of `term`.
    fn enter(&mut self, term: u64) -> bool {
        if term > self.term {
            *self = State { term, ..State::default() };
        }
        term == self.term
    }

    fn count_silence(&mut self, timeout: Duration) {
        let Some(Check { at, own, voters }) = &self.last_check else { return };
        let responded = self.by_quorum(self.term, *own, voters, |follower| follower.received);
        if responded.is_some_and(|responded| responded.min(*at).elapsed() > timeout) {
            self.silences += 1;
        }
    }

    fn by_quorum(
        &self,
        term: u64,
        own: u64,
        voters: &[BTreeSet<u64>],
        time: fn(&Follower) -> Instant,
    ) -> Option<Instant> {
        voters.iter().map(|voters| self.by_majority(term, own, voters, time)).min()?
    }

    fn by_majority(
        &self,
        term: u64,
        own: u64,
        voters: &BTreeSet<u64>,
        time: fn(&Follower) -> Instant,
    ) -> Option<Instant> {
        let now = Instant::now();
        let times = voters.iter().filter_map(|voter| match *voter == own {
            true => Some(now),
            false => self.followers.get(voter).map(time).filter(|_| self.term == term),
        });
        let confirmed_since = |time: &Instant| times.clone().filter(|other| other >= time).count();
        times.clone().filter(|time| confirmed_since(time) > voters.len() / 2).max()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    #[tokio::test(start_paused = true)]
    async fn only_a_majority_of_voters_in_the_same_term_confirms() {
        let (start, confirmations) = (Instant::now(), Confirmations::new(SECOND));
        let at = |second| start + Duration::from_secs(second);
        tokio::time::advance(Duration::from_secs(60)).await;
        let of = |term, voters| {
            confirmations.state.lock().by_majority(term, 1, &(1..=voters).collect(), |it| it.sent)
        };
        let of_five = |term| of(term, 5);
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
        assert_eq!(of(9, 1), Some(at(60)));
    }

    /// Whether member 1 finds a silence within 3 s. It checks in every `check_interval`, and the responses arrive as
    /// (time, follower). All times are in milliseconds, and all requests were sent at the start.
    async fn is_silent(voters: u64, check_interval: u64, responses: &[(u64, u64)]) -> bool {
        let (start, confirmations) = (Instant::now(), Confirmations::new(SECOND));
        let mut silences = 0;
        for now in (0..=3000).step_by(50) {
            for (_, follower) in responses.iter().filter(|(at, _)| *at == now) {
                confirmations.record(*follower, 7, MessageType::MsgHeartbeat, start);
            }
            if now % check_interval == 0 {
                silences = confirmations.silences(7, 1, vec![(1..=voters).collect()]);
            }
            tokio::time::advance(Duration::from_millis(50)).await;
        }
        assert_eq!(confirmations.silences(8, 1, vec![[1].into()]), 0, "a new term");
        silences > 0
    }

    #[tokio::test(start_paused = true)]
    async fn a_quorum_is_silent_if_no_response_arrives_for_an_election_timeout() {
        assert!(!is_silent(3, 250, &[(0, 2), (1000, 2), (2000, 2)]).await, "late, but steady");
        assert!(!is_silent(3, 250, &[(0, 2), (900, 3), (1800, 2), (2700, 3)]).await, "in turns");
        assert!(is_silent(3, 250, &[(0, 2), (1050, 2), (2000, 2)]).await, "between two checks");
        assert!(is_silent(3, 250, &[(0, 2), (1050, 3), (2000, 3)]).await, "ended by another one");
        assert!(is_silent(3, 250, &[(0, 2), (900, 2), (1800, 2)]).await, "it still lasts");
        assert!(is_silent(5, 250, &[(0, 2), (0, 3), (1000, 2), (2000, 2)]).await, "a minority");
        assert!(!is_silent(3, 250, &[(2500, 2)]).await, "before the first quorum");
        assert!(!is_silent(1, 250, &[]).await, "the only voter");
        assert!(is_silent(1, 1500, &[]).await, "a paused process");
    }
}
