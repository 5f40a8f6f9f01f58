//! The timers of heartbeats and elections.
//!
//! Openraft has timers of its own, but they follow from its lease, which is too long for them.

use std::ops::Range;
use std::time::Duration;

use openraft::ServerState;
use openraft::metrics::RaftServerMetrics;
use openraft::raft::TransferLeaderRequest;
use rand::RngExt;
use tokio::time::{Instant, MissedTickBehavior, interval, sleep, sleep_until, timeout};

use crate::StateMachine;
use crate::leadership::leader_liveness::LeaderLiveness;
use crate::openraft_metrics::{Ended, ServerMetrics};
use crate::openraft_types::{TypeConfig, Vote, addresses};
use crate::outbound::Peers;
use crate::peer_stream::backoff::MIN_PAUSE;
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
        let led_term = |metrics: &RaftServerMetrics<TypeConfig>| {
            (metrics.state == ServerState::Leader).then_some(metrics.vote.leader_id.term)
        };
        if servers.with(led_term).is_none() {
            peers.stop_leading();
        }
        let Ok(term) = servers.wait_for(led_term).await else { return };
        peers.lead(term);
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
        // The elections in a row that this member has taken part in without learning of a leader. Without pre-votes
        // none counts: they also fail for a lost quorum or a shorter log, which more time does not mend.
        let mut elections: u32 = 0;
        self.listen_to_peers(&servers).await;
        loop {
            self.peers.gate().wait_for(MemberStatus::may_campaign).await;
            let (role, vote) = servers.read_and_update(|metrics| (role(metrics), metrics.vote));
            if vote != voted {
                // The vote is on disk now. Its candidate or leader gets a whole timeout from here.
                voted = vote;
                let is_counted = self.timing.pre_vote && !vote.committed;
                elections = if is_counted { elections.saturating_add(1) } else { 0 };
                timer = self.follower_timer(&servers, elections);
            }
            let done = match role {
                Role::None => servers.changed().await,
                Role::OnlyVoter => {
                    // The member cannot lose, so it has data of its own from here on.
                    self.peers.gate().lead();
                    self.campaign(&mut servers).await
                }
                Role::Voter => tokio::select! {
                    changed = servers.changed() => changed,
                    () = sleep_until(timer.due()) => {
                        self.time_out(&mut timer, vote, elections, &mut servers).await
                    }
                },
            };
            if done.is_err() {
                return;
            }
        }
    }

    /// Campaigns unless the member has voted or heard a leader since `timer` began, and sets the next timer.
    async fn time_out(
        &self,
        timer: &mut Timer,
        vote: Vote,
        elections: u32,
        servers: &mut ServerMetrics,
    ) -> Result<(), Ended> {
        let heard = |since| self.liveness.last_heartbeat().filter(|at| *at > since);
        // The metrics of a restarted leader still call its vote committed, so only the candidates are compared.
        if heard(timer.since).is_none() && self.synced_vote().await?.leader_id != vote.leader_id {
            return servers.changed().await;
        }
        if let Some(heartbeat) = heard(timer.since) {
            *timer = Timer { since: heartbeat, ..self.follower_timer(servers, elections) };
            Ok(())
        } else if elections > 1 && self.peers.awaits_vote() && !timer.is_extended {
            // A rival would grant a pre-vote at once, and so end an election that the pending vote may win.
            timer.time += self.timing.pending_vote_timeout(elections - 1);
            timer.is_extended = true;
            Ok(())
        } else if self.timing.pre_vote {
            *timer = Timer::new(self.timing.pre_vote_again_after());
            self.ask_for_pre_votes(vote).await
        } else if !vote.committed && self.peers.take_longer_log() {
            // Pre-votes would keep a shorter log from raising the term.
            timer.time += self.timing.election_timeout * SHORTER_LOG_TIMEOUTS;
            Ok(())
        } else {
            *timer = self.follower_timer(servers, elections);
            self.campaign(servers).await
        }
    }

    /// This member's vote, once it is on disk: openraft handles no request while it saves one.
    async fn synced_vote(&self) -> Result<Vote, Ended> {
        self.raft.with_raft_state(|state| *state.vote_ref()).await.map_err(|_| Ended)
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

    async fn ask_for_pre_votes(&self, vote: Vote) -> Result<(), Ended> {
        if !self.peers.gate().status().may_campaign() {
            return Ok(());
        }
        // Openraft asks for none during its leader's lease. A transfer ends that, and no member has the id 0.
        let end_lease = TransferLeaderRequest::new(vote, 0, None);
        drop(self.raft.handle_transfer_leader(end_lease).await.map_err(|_| Ended)?);
        self.raft.trigger().elect(true).await.map_err(|_| Ended)
    }

    async fn campaign(&self, servers: &mut ServerMetrics) -> Result<(), Ended> {
        if !self.peers.gate().status().may_campaign() {
            return Ok(());
        }
        self.raft.trigger().elect(false).await.map_err(|_| Ended)?;
        self.synced_vote().await?;
        // The metrics change unless openraft has ignored the request.
        timeout(self.timing.election_timeout, servers.changed()).await.unwrap_or(Ok(()))
    }

    /// The turn of this member, or a random timeout if it has none. The last of `elections` may still succeed.
    fn follower_timer(&self, servers: &ServerMetrics, elections: u32) -> Timer {
        Timer::new(match servers.with(turn).filter(|_| self.timing.pre_vote) {
            Some(turn) => turn.timeout(self.timing),
            None => self.timing.campaign_after(elections.saturating_sub(1)),
        })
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
        let (election_timeout, margin) = (timing.election_timeout, timing.heartbeat_margin() / 2);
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
    /// Whether it has got more time for a pending vote.
    is_extended: bool,
}

impl Timer {
    fn new(range: Range<Duration>) -> Timer {
        let time = range.start + (range.end - range.start).mul_f64(rand::rng().random());
        Timer { since: Instant::now(), time, is_extended: false }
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
