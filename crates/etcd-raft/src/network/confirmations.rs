//! When followers last confirmed that this member leads.
//!
//! Openraft keeps such times too, but matches responses to requests by their last entry. So the
//! response to an entry also counts for a later request that only announces a commit, which the follower
//! may never have seen. A leader that was paused could take such a response for a new confirmation.

use std::collections::{BTreeMap, BTreeSet};

use openraft::RaftMetrics;
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::openraft_types::TypeConfig;

/// The confirmations of the last term in which this member led.
#[derive(Default)]
pub(crate) struct Confirmations(Mutex<State>);

#[derive(Default)]
struct State {
    term: u64,
    /// When the latest request was sent that each follower has accepted.
    sent: BTreeMap<u64, Instant>,
}

impl Confirmations {
    /// Notes that a follower has accepted a request of `term` that was sent at this time.
    pub(crate) fn record(&self, follower: u64, term: u64, sent: Instant) {
        let mut state = self.0.lock();
        if term > state.term {
            *state = State { term, sent: BTreeMap::new() };
        }
        if term == state.term {
            let latest = state.sent.entry(follower).or_insert(sent);
            *latest = sent.max(*latest);
        }
    }

    /// The latest time after which a quorum still followed this member in `term`.
    pub(crate) fn by_quorum(
        &self,
        term: u64,
        metrics: &RaftMetrics<TypeConfig>,
    ) -> Option<Instant> {
        let configs = metrics.membership_config.membership().get_joint_config();
        configs.iter().map(|voters| self.by_majority(term, metrics.id, voters)).min()?
    }

    fn by_majority(&self, term: u64, own: u64, voters: &BTreeSet<u64>) -> Option<Instant> {
        let (now, state) = (Instant::now(), self.0.lock());
        let times = voters.iter().filter_map(|voter| match *voter == own {
            true => Some(now),
            false => state.sent.get(voter).copied().filter(|_| state.term == term),
        });
        let confirmed_since = |time: &Instant| times.clone().filter(|other| other >= time).count();
        times.clone().filter(|time| confirmed_since(time) > voters.len() / 2).max()
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn only_a_majority_of_voters_in_the_same_term_confirms() {
        let (start, confirmations) = (Instant::now(), Confirmations::default());
        let at = |second| start + Duration::from_secs(second);
        tokio::time::advance(Duration::from_secs(60)).await;
        let of_five = |term| confirmations.by_majority(term, 1, &(1..=5).collect());
        confirmations.record(2, 7, at(20));
        confirmations.record(9, 7, at(50));
        confirmations.record(3, 6, at(50));
        assert_eq!(of_five(7), None);
        confirmations.record(3, 7, at(30));
        confirmations.record(2, 7, at(10));
        assert_eq!((of_five(7), of_five(8)), (Some(at(20)), None));
        confirmations.record(4, 8, at(40));
        assert_eq!(of_five(8), None);
        assert_eq!(confirmations.by_majority(9, 1, &[1].into()), Some(at(60)));
    }
}
