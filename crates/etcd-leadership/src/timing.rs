//! The timeouts of elections, leaders and connections.
//!
//! They follow one rule. A timeout decides when to try something else as well, and discards no result that is still
//! valid. What fails by a timeout gets more time at its next attempt, up to a bound, and success takes that back.

use std::ops::Range;
use std::time::Duration;

/// The shortest pause between two attempts to connect to a member.
pub const MIN_PAUSE: Duration = Duration::from_millis(100);
/// The most times that a timeout doubles.
const MAX_DOUBLINGS: u32 = 3;
/// A name lookup, a sidecar or a TLS handshake may take this long, whatever the election timeout (etcd: 10 s).
const SLOW_HANDSHAKE: Duration = Duration::from_secs(10);

/// The two times that the user sets, from which the others follow.
#[derive(Debug, Clone, Copy)]
pub struct Timing {
    /// How often a leader sends a heartbeat to each other member.
    pub heartbeat_interval: Duration,
    /// A follower that hears no leader campaigns after one to two election timeouts. During the
    /// first it refuses other candidates.
    pub election_timeout: Duration,
    /// Whether a member asks for pre-votes before it campaigns.
    pub pre_vote: bool,
}

/// The factor of a timeout after this many failures in a row.
fn backoff(failures: u32) -> u32 {
    1 << failures.min(MAX_DOUBLINGS)
}

impl Timing {
    /// How long a leader counts as alive after its last message, or after the last response of a quorum. By then its
    /// followers have campaigned.
    pub fn leader_timeout(self) -> Duration {
        self.election_timeout * 2
    }

    /// How long a new leader waits for the first response of a quorum, after this many terms in which it got none.
    /// That response takes a whole round trip, while later ones follow each other at the heartbeat interval.
    pub(crate) fn first_quorum_timeout(self, failures: u32) -> Duration {
        self.leader_timeout() * backoff(failures.saturating_add(1))
    }

    /// When a member campaigns after its last vote or heartbeat. It begins just after one election timeout: the
    /// others refuse until then, and the last heartbeat may have reached them later. The range grows with the failed
    /// elections, until it spans the syncs and round trips of one.
    pub(crate) fn campaign_after(self, failed_elections: u32) -> Range<Duration> {
        let timeout = self.election_timeout;
        timeout + self.heartbeat_margin()..timeout + timeout * backoff(failed_elections)
    }

    /// The timeout of a follower by its place among the followers of a silent leader: just over one election timeout for
    /// the first, and under two for the last. The first is earlier than random timeouts would be, and the distance to
    /// the next avoids split votes.
    pub(crate) fn turn(self, place: u32, followers: u32) -> Range<Duration> {
        let (timeout, margin) = (self.election_timeout, self.heartbeat_margin() / 2);
        let start = timeout + margin + timeout * place / followers;
        start..start + margin / followers
    }

    /// Moves a follower's timeout close to two election timeouts, so that it campaigns after the others, but no later than
    /// in etcd. Several such followers keep their order.
    pub(crate) fn last_turn(self, timeout: Duration) -> Duration {
        self.leader_timeout() - self.leader_timeout().saturating_sub(timeout) / 8
    }

    /// How long a starting or resuming member listens to the others before it campaigns. A leader dials a member that is down at the
    /// first heartbeat after each pause.
    pub(crate) fn listen_time(self) -> Duration {
        MIN_PAUSE + self.heartbeat_interval * 2
    }

    /// How much longer a member waits that has seen a longer log. Openraft refuses its campaign without adopting its
    /// term, so the other member needs two campaigns in a row: one to learn the term, one to win.
    pub(crate) fn longer_log_timeout(self) -> Duration {
        self.election_timeout * 3
    }

    /// A leader whose port refuses connections counts as failed this long after its last heartbeat.
    pub fn leader_failed_after(self) -> Duration {
        self.heartbeat_interval * 2
    }

    /// After this long without a heartbeat, a follower agrees with a candidate that the leader has
    /// failed. It is shorter than [`Timing::leader_failed_after`], since the last heartbeat may
    /// have reached this follower later.
    pub(crate) fn heartbeat_overdue_after(self) -> Duration {
        self.heartbeat_interval * 3 / 2
    }

    /// How long a leader may take to apply an entry that a voter has applied within `others_took`.
    /// It grows with the hand-overs for applies that turned out to be slow, not stuck.
    pub(crate) fn apply_timeout(self, others_took: Duration, hand_overs: u32) -> Duration {
        self.election_timeout * 4 * backoff(hand_overs.min(2)) + others_took * 2
    }

    /// A leader that stays for this long has proved itself, and earlier hand-overs are forgotten.
    pub(crate) fn long_tenure(self) -> Duration {
        self.election_timeout * 3600
    }

    /// How much longer a candidate waits for a vote that is pending, after this many failed elections.
    pub(crate) fn pending_vote_timeout(self, failed_elections: u32) -> Duration {
        self.election_timeout * backoff(failed_elections)
    }

    /// How much later a heartbeat may have reached another follower.
    fn heartbeat_margin(self) -> Duration {
        self.heartbeat_interval.min(self.election_timeout / 4)
    }

    /// When pre-votes are asked for again. They disturb nobody, and responses to earlier rounds still count.
    pub(crate) fn pre_vote_again_after(self) -> Range<Duration> {
        self.election_timeout / 2..self.election_timeout
    }

    /// How long each step of a leadership transfer may take, given the time of the target's last responses. The leader
    /// takes no writes during the second step, so it does not wait for a target that has just become slow.
    pub(crate) fn transfer_timeout(self, response_time: Duration) -> Duration {
        self.election_timeout + (response_time * 2).min(self.max_wait())
    }

    /// How long a new member may take for a round of catching up (Raft thesis, section 4.2.1), after this many that
    /// took longer. A member with a slow disk or link must get its vote too.
    pub fn catch_up_round(self, failures: u32) -> Duration {
        self.election_timeout * backoff(failures)
    }

    /// How long a rejoining member waits for a report, after this many attempts. A member that hangs delays each one.
    pub fn report_timeout(self, failures: u32) -> Duration {
        self.leader_timeout() * backoff(failures)
    }

    /// The pause between two comparisons of checksums.
    pub fn comparison_interval(self) -> Duration {
        self.election_timeout / 2
    }

    /// How long calls wait for a new connection. The attempt then goes on beside further ones.
    pub fn redial_after(self) -> Duration {
        self.election_timeout
    }

    /// How long the stream of a new process waits for an answer at its member's peer URLs. It is shorter than
    /// [`Timing::redial_after`], so that no call of that process fails.
    pub fn probe_wait(self) -> Duration {
        self.election_timeout / 2
    }

    /// How long a stream may be silent while calls are pending. A shorter silence must not cost the stream, since
    /// it would not have cost the leader its term.
    pub fn silence_timeout(self, round_trip: Duration) -> Duration {
        self.leader_timeout() + (round_trip * 2).min(self.max_wait())
    }

    /// A disk counts as hung if a write takes longer. Its member gets no snapshot, and no log is
    /// kept for it. This also limits calls on streams without keep-alives, whose responses may wait
    /// for the disk.
    pub fn disk_timeout(self) -> Duration {
        self.election_timeout * 5
    }

    /// The final timeout of an attempt that keeps running beside its retries: to connect, to get a
    /// vote, or to confirm a read.
    pub fn max_wait(self) -> Duration {
        SLOW_HANDSHAKE + self.election_timeout * 10
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn turns_do_not_overlap_and_lie_between_one_and_two_election_timeouts() {
        let election_timeout = Duration::from_secs(1);
        let timing =
            Timing { heartbeat_interval: election_timeout / 5, election_timeout, pre_vote: true };
        for followers in 1..=8 {
            let mut end = election_timeout;
            for place in 0..followers {
                let timeout = timing.turn(place, followers);
                assert!(end < timeout.start, "{place} of {followers}: {timeout:?}");
                end = timeout.end;
            }
            assert!(end <= election_timeout * 2, "{followers}: {end:?}");
        }
    }
}
