//! When followers last responded to this member as their leader. This is the only record of whether it has a quorum.
//!
//! Reads and renewals need the times at which confirmed requests were sent. Whether a quorum still follows depends on
//! when the responses arrive, however long they took.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::Instant;

use super::interface::{Response, ResponseKind, View};

/// The responses in the last term in which this member led.
#[derive(Default)]
pub(super) struct Quorum {
    /// A quorum that does not respond for longer than this is silent.
    election_timeout: Duration,
    term: u64,
    followers: BTreeMap<u64, Follower>,
    /// The total time for which it was silent, and the end of the last such time.
    silent_time: Duration,
    counted_until: Option<Instant>,
    /// The last call of [`Quorum::silent_time`].
    checked_at: Option<Instant>,
}

pub(super) struct Follower {
    /// When the latest request was sent that it has accepted.
    pub(super) sent: Instant,
    /// When its latest response arrived.
    pub(super) received: Instant,
    /// The applied index in its last response to a heartbeat.
    pub(super) applied: u64,
    /// How long that response took.
    round_trip: Duration,
    /// The same for an append, which includes its sync.
    append_time: Duration,
}

impl Follower {
    pub(super) fn response_time(&self) -> Duration {
        self.round_trip.max(self.append_time)
    }
}

impl Quorum {
    pub(super) fn new(election_timeout: Duration) -> Quorum {
        Quorum { election_timeout, ..Quorum::default() }
    }

    /// Returns whether the follower had been silent.
    pub(super) fn record(&mut self, now: Instant, view: &View, response: Response) -> bool {
        let Response { follower, term, sent, kind } = response;
        if !self.enter(term) {
            return false;
        }
        let was_silent =
            self.follower(follower).is_none_or(|it| now - it.received > self.election_timeout);
        // Only such a response can end a silence of the quorum.
        if was_silent {
            self.count_silence(now, view);
        }
        let (round_trip, append_time) = Default::default();
        let new = Follower { sent, received: now, applied: 0, round_trip, append_time };
        let follower = self.followers.entry(follower).or_insert(new);
        follower.sent = sent.max(follower.sent);
        follower.received = now;
        match kind {
            ResponseKind::Append => follower.append_time = now - sent,
            ResponseKind::Heartbeat { applied } => {
                follower.round_trip = now - sent;
                follower.applied = applied;
            }
        }
        was_silent
    }

    pub(super) fn follower(&self, id: u64) -> Option<&Follower> {
        self.followers.get(&id)
    }

    /// The latest time after which a quorum still followed this member in its current term; now for the only voter.
    pub(super) fn confirmed(&self, now: Instant, view: &View) -> Option<Instant> {
        self.by_majority(now, view, |follower| follower.sent)
    }

    /// The latest time since which a quorum has responded in this member's current term; now for the only voter.
    pub(super) fn responded(&self, now: Instant, view: &View) -> Option<Instant> {
        self.by_majority(now, view, |follower| follower.received)
    }

    /// The sum of the gaps of over an election timeout between the responses of a quorum in `term`, with the current
    /// one. The leader must call it several times in each timeout: a longer gap counts as a pause of its process.
    pub(super) fn silent_time(&mut self, now: Instant, view: &View, term: u64) -> Duration {
        if !self.enter(term) {
            return Duration::ZERO;
        }
        self.count_silence(now, view);
        self.checked_at = Some(now);
        self.silent_time
    }

    /// Starts anew in a later term. Returns whether the record is that of `term`.
    fn enter(&mut self, term: u64) -> bool {
        if term > self.term {
            *self = Quorum { term, ..Quorum::new(self.election_timeout) };
        }
        term == self.term
    }

    fn count_silence(&mut self, now: Instant, view: &View) {
        let last = self.responded(now, view).min(self.checked_at);
        if let Some(last) = last.filter(|last| now - *last > self.election_timeout) {
            self.silent_time += now - self.counted_until.map_or(last, |until| until.max(last));
            self.counted_until = Some(now);
        }
    }

    fn by_majority(
        &self,
        now: Instant,
        view: &View,
        time: fn(&Follower) -> Instant,
    ) -> Option<Instant> {
        let times = view.voters.iter().filter_map(|voter| match *voter == view.id {
            true => Some(now),
            false => self.follower(*voter).map(time).filter(|_| self.term == view.vote.term),
        });
        let confirmed_since = |time: &Instant| times.clone().filter(|other| other >= time).count();
        times.clone().filter(|time| view.is_quorum(confirmed_since(time))).max()
    }
}

#[cfg(test)]
mod tests {
    use super::super::interface::Vote;
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    fn view(term: u64, voters: u64) -> View {
        let vote = Vote { term, candidate: 1, has_won: true };
        View { id: 1, vote, voters: (1..=voters).collect(), ..View::default() }
    }

    fn response(follower: u64, term: u64, sent: Instant) -> Response {
        Response { follower, term, sent, kind: ResponseKind::Append }
    }

    #[test]
    fn only_a_majority_of_voters_in_the_same_term_confirms() {
        let (start, mut quorum) = (Instant::now(), Quorum::new(SECOND));
        let at = |second| start + SECOND * second;
        let mut confirmed_after = |follower, term, sent| {
            quorum.record(at(60), &view(7, 5), response(follower, term, at(sent)));
            [7, 8].map(|term| quorum.confirmed(at(60), &view(term, 5)))
        };
        assert_eq!(confirmed_after(2, 7, 20), [None, None]);
        assert_eq!(confirmed_after(9, 7, 50), [None, None], "a learner");
        assert_eq!(confirmed_after(3, 6, 50), [None, None], "an earlier term");
        assert_eq!(confirmed_after(3, 7, 30), [Some(at(20)), None]);
        assert_eq!(confirmed_after(2, 7, 10), [Some(at(20)), None], "an older request");
        assert_eq!(confirmed_after(4, 8, 40), [None, None]);
        assert_eq!(quorum.confirmed(at(60), &view(9, 1)), Some(at(60)));
    }

    /// How much silence member 1 finds within 3 s. It checks in every `check_interval`, and the responses arrive as
    /// (time, follower). All times are in milliseconds, and all requests were sent at the start.
    fn silence(voters: u64, check_interval: u64, responses: &[(u64, u64)]) -> u128 {
        let (start, mut quorum) = (Instant::now(), Quorum::new(SECOND));
        let (view, mut total) = (view(7, voters), Duration::ZERO);
        for elapsed in (0..=3000).step_by(50) {
            let now = start + Duration::from_millis(elapsed);
            for (_, follower) in responses.iter().filter(|(at, _)| *at == elapsed) {
                quorum.record(now, &view, response(*follower, 7, start));
            }
            if elapsed % check_interval == 0 {
                total = quorum.silent_time(now, &view, 7);
            }
        }
        assert_eq!(quorum.silent_time(start + SECOND * 9, &view, 8), Duration::ZERO, "a new term");
        total.as_millis()
    }

    #[test]
    fn a_quorum_is_silent_if_no_response_arrives_for_an_election_timeout() {
        assert_eq!(silence(3, 250, &[(0, 2), (1000, 2), (2000, 2)]), 0, "late, but steady");
        assert_eq!(silence(3, 250, &[(0, 2), (900, 3), (1800, 2), (2700, 3)]), 0, "in turns");
        assert_eq!(silence(3, 250, &[(0, 2), (1050, 2), (2000, 2)]), 1050, "between two checks");
        assert_eq!(silence(3, 250, &[(0, 2), (1050, 3), (2000, 3)]), 1050, "ended by another one");
        assert_eq!(silence(3, 250, &[(0, 2), (900, 2), (1500, 2)]), 1500, "it still lasts");
        assert_eq!(silence(5, 250, &[(0, 2), (0, 3), (1000, 2), (2000, 2)]), 3000, "a minority");
        assert_eq!(silence(3, 250, &[(2500, 2)]), 0, "before the first quorum");
        assert_eq!(silence(1, 250, &[]), 0, "the only voter");
        assert_eq!(silence(1, 1500, &[]), 3000, "a paused process");
    }
}
