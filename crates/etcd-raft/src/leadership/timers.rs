//! The timers of heartbeats and elections.
//!
//! Openraft has timers of its own, but uses their settings as timeouts of responses, too. With these timers a
//! response to a heartbeat or a vote request may take most of an election timeout, however short the heartbeat
//! interval is.

use std::ops::Range;
use std::time::Duration;

use openraft::ServerState;
use openraft::metrics::RaftServerMetrics;
use rand::RngExt;
use tokio::time::{Instant, MissedTickBehavior, interval, sleep, sleep_until, timeout};

use crate::StateMachine;
use crate::leadership::leader_liveness::LeaderLiveness;
use crate::network::Peers;
use crate::openraft_metrics::{Ended, ServerMetrics};
use crate::openraft_types::{TypeConfig, addresses};
use crate::peer::backoff::MIN_PAUSE;
use crate::recovery::member_status::MemberStatus;
use crate::state_machine::adapter::OpenRaft;
use crate::tasks::Tasks;
use crate::timing::Timing;

/// A candidate that has seen a longer log waits so many more election timeouts. Openraft refuses such a candidate
/// without adopting its term, so the other member needs two campaigns in a row: one to learn the term, one to win.
const SHORTER_LOG_TIMEOUTS: u32 = 3;

/// Starts the timers of a member.
pub(crate) fn start<M: StateMachine>(
    raft: &OpenRaft<M>,
    servers: &ServerMetrics,
    liveness: &LeaderLiveness,
    peers: Peers,
    timing: Timing,
    tasks: &Tasks,
) {
    let interval = timing.heartbeat_interval;
    tasks.spawn(send_heartbeats(raft.clone(), servers.clone(), peers.clone(), interval));
    let elections = Elections { raft: raft.clone(), liveness: liveness.clone(), peers, timing };
    tasks.spawn(elections.run(servers.clone()));
}

/// Sends heartbeats while this member leads.
async fn send_heartbeats<M: StateMachine>(
    raft: OpenRaft<M>,
    mut servers: ServerMetrics,
    peers: Peers,
    heartbeat_interval: Duration,
) {
    let mut ticks = interval(heartbeat_interval);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        let leads = |metrics: &RaftServerMetrics<TypeConfig>| {
            (metrics.state == ServerState::Leader).then_some(())
        };
        if servers.with(leads).is_none() {
            peers.stop_leading();
        }
        if servers.wait_for(leads).await.is_err() {
            return;
        }
        let (previous, expected_duration) = (Instant::now(), heartbeat_interval * 2);
        ticks.tick().await;
        if let Some(exceeded_duration) = previous.elapsed().checked_sub(expected_duration)
            && servers.with(|metrics| metrics.membership_config.voter_ids().count() > 1)
        {
            tracing::warn!(
                ?heartbeat_interval,
                ?expected_duration,
                ?exceeded_duration,
                "leader failed to send out heartbeat on time; took too long, leader is overloaded \
                 likely from slow disk"
            );
        }
        if raft.trigger().heartbeat().await.is_err() {
            return;
        }
    }
}

/// The part of a member in elections.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Role {
    /// The member leads, or has no vote.
    None,
    OnlyVoter,
    Voter,
}

/// Campaigns when the leader is silent.
struct Elections<M: StateMachine> {
    raft: OpenRaft<M>,
    liveness: LeaderLiveness,
    peers: Peers,
    timing: Timing,
}

impl<M: StateMachine> Elections<M> {
    async fn run(self, mut servers: ServerMetrics) {
        // After a start there may be no leader, so the first timeout is short.
        let mut timer = Timer::new(Duration::ZERO..self.timing.heartbeat_interval * 2);
        let mut voted = servers.with(|metrics| metrics.vote);
        self.listen_to_peers(&servers).await;
        loop {
            self.peers.gate().wait_for(MemberStatus::may_campaign).await;
            let (role, vote) = servers.read_and_update(|metrics| (role(metrics), metrics.vote));
            if vote != voted {
                // The member has voted for a candidate or follows a new leader, which gets a whole timeout.
                voted = vote;
                timer = self.follower_timer(&servers);
            }
            let done = match role {
                Role::None => servers.changed().await,
                Role::OnlyVoter => {
                    // The member cannot lose, so it has data of its own from here on.
                    self.peers.gate().lead();
                    self.campaign(false, &mut servers).await
                }
                Role::Voter => tokio::select! {
                    changed = servers.changed() => changed,
                    () = sleep_until(timer.due()) => match self.liveness.last_heartbeat() {
                        Some(heartbeat) if heartbeat > timer.since => {
                            timer = Timer { since: heartbeat, ..self.follower_timer(&servers) };
                            Ok(())
                        }
                        // Pre-votes keep a shorter log from raising the term.
                        _ if !self.timing.pre_vote && !vote.committed && self.peers.take_longer_log() => {
                            timer.time += self.timing.election_timeout * SHORTER_LOG_TIMEOUTS;
                            Ok(())
                        }
                        _ => {
                            timer = self.retry_timer();
                            self.campaign(self.timing.pre_vote, &mut servers).await
                        }
                    },
                },
            };
            if done.is_err() {
                return;
            }
        }
    }

    /// Gives the other members a moment to report that this one was removed, or has lost its data.
    async fn listen_to_peers(&self, servers: &ServerMetrics) {
        let (role, members) = servers.with(|it| (role(it), addresses(&it.membership_config)));
        // A leader dials a member that is down at the first heartbeat after each pause.
        let moment = MIN_PAUSE + self.timing.heartbeat_interval * 2;
        if role != Role::OnlyVoter {
            drop(timeout(moment, self.peers.ping(&members)).await);
            // The data of this member may be an old copy, so a member that is ahead goes first.
            let limit = Instant::now() + self.timing.election_timeout * SHORTER_LOG_TIMEOUTS;
            let waits =
                || self.peers.gate().is_behind() && self.liveness.last_heartbeat().is_none();
            while waits() && Instant::now() < limit {
                sleep(self.timing.heartbeat_interval).await;
            }
        } else if self.peers.gate().status() == MemberStatus::Joining {
            // The member's flags name no other member, but the cluster may have grown since they were written.
            sleep(moment).await;
        }
    }

    async fn campaign(&self, pre_vote: bool, servers: &mut ServerMetrics) -> Result<(), Ended> {
        if !self.peers.gate().status().may_campaign() {
            return Ok(());
        }
        self.raft.trigger().elect(pre_vote).await.map_err(|_| Ended)?;
        if !pre_vote {
            // The metrics change when openraft has begun.
            let limit = self.timing.election_timeout;
            tokio::select! {
                changed = servers.changed() => changed?,
                () = sleep(limit) => {}
            }
        }
        Ok(())
    }

    /// The turn of this member, or a random timeout if it has none.
    fn follower_timer(&self, servers: &ServerMetrics) -> Timer {
        match servers.with(turn).filter(|_| self.timing.pre_vote) {
            Some(turn) => Timer::new(turn.timeout(self.timing)),
            None => self.timer(),
        }
    }

    /// One to two election timeouts. Other members refuse pre-votes for an election timeout after the last heartbeat,
    /// which may have reached them up to an interval later.
    fn timer(&self) -> Timer {
        let Timing { heartbeat_interval, election_timeout, .. } = self.timing;
        let first = election_timeout + heartbeat_interval.min(election_timeout / 4);
        Timer::new(first..election_timeout * 2)
    }

    /// Pre-votes disturb nobody, so they are repeated soon.
    fn retry_timer(&self) -> Timer {
        let timeout = self.timing.election_timeout;
        if self.timing.pre_vote { Timer::new(timeout / 2..timeout) } else { self.timer() }
    }
}

/// The place of a follower in the order in which the followers of a silent leader campaign. The
/// first is earlier than random timeouts would be, and the distance to the next avoids split votes.
struct Turn {
    place: u32,
    followers: u32,
}

impl Turn {
    /// Just over one election timeout for the first, and under two for the last.
    fn timeout(&self, timing: Timing) -> Range<Duration> {
        let Timing { heartbeat_interval, election_timeout, .. } = timing;
        let margin = heartbeat_interval.min(election_timeout / 4) / 2;
        let start = election_timeout + margin + election_timeout * self.place / self.followers;
        start..start + margin / self.followers
    }
}

/// The turn of this member, if it follows a leader. The order rotates with the term, so that no
/// member is always the first.
fn turn(metrics: &RaftServerMetrics<TypeConfig>) -> Option<Turn> {
    let leader = metrics.vote.committed.then_some(metrics.vote.leader_id)?;
    let followers = || metrics.membership_config.voter_ids().filter(|id| *id != leader.voted_for);
    let (index, count) = (followers().position(|id| id == metrics.id)?, followers().count());
    let place = (index as u64).wrapping_add(leader.term) % count as u64;
    Some(Turn { place: place as u32, followers: count as u32 })
}

/// A random timeout, so that members campaign one after the other.
#[derive(Debug, Clone, Copy)]
struct Timer {
    since: Instant,
    time: Duration,
}

impl Timer {
    fn new(range: Range<Duration>) -> Timer {
        let time = range.start + (range.end - range.start).mul_f64(rand::rng().random());
        Timer { since: Instant::now(), time }
    }

    fn due(&self) -> Instant {
        self.since + self.time
    }
}

fn role(metrics: &RaftServerMetrics<TypeConfig>) -> Role {
    let mut voters = metrics.membership_config.voter_ids();
    if metrics.state == ServerState::Leader {
        Role::None
    } else if metrics.membership_config.get_node(&metrics.id).is_none() {
        // Until its removal is committed, it may be the only member that can win (Raft thesis, section 4.2.2).
        // Openraft ignores the campaigns of other non-members.
        Role::Voter
    } else if voters.all(|voter| voter != metrics.id) {
        Role::None
    } else if metrics.membership_config.voter_ids().count() == 1 {
        Role::OnlyVoter
    } else {
        Role::Voter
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
                let timeout = Turn { place, followers }.timeout(timing);
                assert!(end < timeout.start, "{place} of {followers}: {timeout:?}");
                end = timeout.end;
            }
            assert!(end <= election_timeout * 2, "{followers}: {end:?}");
        }
    }
}
