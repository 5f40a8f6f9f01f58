//! The leader as this member knows it, and the way to the task that decides who leads.

use std::sync::Arc;
use std::time::Duration;

use etcd_leadership::{Event, Fallback, Peer, View};
use etcd_membership::MemberId;
use openraft::ServerState;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::Instant;

use crate::Position;
use crate::openraft_metrics::{Ended, OpenRaftMetrics, ServerMetrics};
use crate::peers::outbound::Peers;
use crate::recovery::member_status::MemberStatus;
use crate::types::openraft_types::leadership_vote;

/// How often a caller that waits for an election looks for its result.
const ELECTION_POLL_INTERVAL: Duration = Duration::from_millis(10);
/// The most queued requests. Further callers wait for room.
const QUEUE: usize = 16;

/// The member that takes commands and confirms read indexes.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) enum Leader {
    /// This member, as far as it knows.
    This,
    /// Another member.
    Other {
        member: u64,
        /// The leader's peer URLs.
        urls: Arc<[String]>,
    },
    /// There is none, or it is silent.
    #[default]
    Unknown,
}

impl Leader {
    /// Whether both are the same member, whatever its URLs.
    fn is_same_member(&self, other: &Leader) -> bool {
        match (self, other) {
            (Leader::Other { member, .. }, Leader::Other { member: other, .. }) => member == other,
            _ => self == other,
        }
    }
}

/// Watches for changes of the leader. Cheap to clone.
#[derive(Clone)]
pub(crate) struct LeaderWatch {
    pub(crate) metrics: OpenRaftMetrics,
    pub(crate) servers: ServerMetrics,
    state: watch::Receiver<LeaderState>,
    shared: Arc<Shared>,
}

struct Shared {
    peers: Peers,
    applied: watch::Receiver<Position>,
    leader_lost: watch::Receiver<()>,
    requests: mpsc::Sender<Request>,
}

/// The task's end of a [`LeaderWatch`].
pub(crate) struct LeaderChannels {
    pub(crate) state: watch::Sender<LeaderState>,
    pub(crate) leader_lost: watch::Sender<()>,
    pub(crate) requests: mpsc::Receiver<Request>,
}

pub(crate) struct Request {
    pub(crate) event: Event,
    /// It gets `false` if the target of the transfer was not ready in time.
    pub(crate) has_begun: oneshot::Sender<bool>,
}

#[derive(Default)]
pub(crate) struct LeaderState {
    /// The last one that openraft named. It may be silent by now.
    leader: Leader,
    /// The leader's term, and its epoch.
    epoch: (u64, u64),
    /// How often a leader became known.
    changes: u64,
    /// When this member last became the leader.
    elected_at: Option<Instant>,
    /// When this member last lost its leader.
    lost_at: Option<Instant>,
}

impl LeaderWatch {
    pub(crate) fn new(
        metrics: OpenRaftMetrics,
        servers: ServerMetrics,
        peers: Peers,
        applied: watch::Receiver<Position>,
    ) -> (LeaderWatch, LeaderChannels) {
        let (sender, requests) = mpsc::channel(QUEUE);
        let channels =
            LeaderChannels { state: Default::default(), leader_lost: Default::default(), requests };
        let leader_lost = channels.leader_lost.subscribe();
        let shared = Arc::new(Shared { peers, applied, leader_lost, requests: sender });
        (LeaderWatch { metrics, servers, state: channels.state.subscribe(), shared }, channels)
    }

    /// The state of this member now, as the state machine of etcd-leadership reads it.
    pub(crate) fn view(&self) -> View {
        let peers = &self.shared.peers;
        let (gate, applied) = (peers.gate(), self.shared.applied.borrow().index);
        let mut view = self.servers.with(|metrics| {
            let (id, members) = (metrics.id, &metrics.membership_config);
            let others = members.nodes().filter(|(member, _)| **member != id);
            View {
                id,
                vote: leadership_vote(metrics.vote),
                leads: metrics.state == ServerState::Leader,
                // The membership that this member has may not name the leader yet, so its URLs are unknown.
                leader: metrics
                    .current_leader
                    .filter(|it| *it == id || members.get_node(it).is_some()),
                voters: members.voter_ids().collect(),
                is_learner: members.get_node(&id).is_some()
                    && members.voter_ids().all(|voter| voter != id),
                peers: others.map(|(member, _)| (*member, Peer::default())).collect(),
                ..View::default()
            }
        });
        for (id, peer) in &mut view.peers {
            *peer = peers.peer(*id);
        }
        self.metrics.with(|metrics| {
            let matched =
                |id| Position::of(metrics.replication.as_ref().and_then(|all| *all.get(&id)?));
            view.peers.iter_mut().for_each(|(id, peer)| peer.matched = matched(*id).index);
            view.synced = matched(view.id).index;
            view.last_index = metrics.last_log_index.map_or(0, |index| index + 1);
            view.committed = Position::of(metrics.local_committed).index;
        });
        View {
            may_campaign: gate.status().may_campaign() && !self.awaits_founders(&view),
            is_joining: gate.status() == MemberStatus::Joining,
            is_behind: gate.is_behind(),
            awaits_vote: peers.awaits_vote(),
            priority: peers.priorities().own(),
            has_difference: gate.has_difference(),
            applied,
            jitter: rand::random(),
            ..view
        }
    }

    /// The leader, if this member heard it, or a quorum responded to it, within two election timeouts. Otherwise it
    /// could neither commit commands nor confirm reads.
    pub(crate) fn current(&self) -> Leader {
        self.current_with_term().0
    }

    /// The same, with the term in which it leads.
    pub(crate) fn current_with_term(&self) -> (Leader, u64) {
        let state = self.state.borrow();
        let is_alive = self.is_alive_since(&state, Instant::now());
        (if is_alive { state.leader.clone() } else { Leader::Unknown }, state.epoch.0)
    }

    /// Waits until a leader is known, but only until the last one has been silent for two election timeouts.
    pub(crate) async fn after_election(&self) -> Option<u64> {
        loop {
            let leader = self.id();
            if leader.is_some() || !self.shared.peers.leadership().had_recent_leader(Instant::now())
            {
                return leader;
            }
            // No event signals that a quorum has confirmed this member.
            tokio::time::sleep(ELECTION_POLL_INTERVAL).await;
        }
    }

    pub(crate) fn awaits_founders(&self, view: &View) -> bool {
        self.shared.peers.gate().awaits_founders(view.voters.iter().copied())
    }

    /// The id of [`LeaderWatch::current`].
    pub(crate) fn id(&self) -> Option<u64> {
        self.id_in(&self.state.borrow())
    }

    /// The current term and its leader. Openraft publishes a new term before its leader: in between, the new leader
    /// would seem to lead in the old term.
    pub(crate) fn term_and_leader(&self) -> (u64, Option<u64>) {
        let state = self.state.borrow();
        let leader = self.id_in(&state).map(|member| (member, state.epoch.0));
        leader_in_term(self.metrics.with(|metrics| metrics.current_term), leader)
    }

    /// Whether there was a leader at `moment` or later.
    pub(crate) fn was_alive_since(&self, moment: Instant) -> bool {
        let state = self.state.borrow();
        state.lost_at.is_some_and(|lost| lost >= moment) || self.is_alive_since(&state, moment)
    }

    fn id_in(&self, state: &LeaderState) -> Option<u64> {
        self.member_in(state).filter(|_| self.is_alive_since(state, Instant::now()))
    }

    fn member_in(&self, state: &LeaderState) -> Option<u64> {
        match state.leader {
            Leader::Unknown => None,
            Leader::This => Some(self.shared.peers.member().0),
            Leader::Other { member, .. } => Some(member),
        }
    }

    fn is_alive_since(&self, state: &LeaderState, moment: Instant) -> bool {
        self.member_in(state).is_some_and(|leader| {
            self.shared.peers.leadership().was_alive_since(Instant::now(), leader, moment)
        })
    }

    /// Completes when the state machine next reports that there has been no leader for long; never once raft has stopped.
    pub(crate) fn lost(&self) -> impl Future<Output = ()> + Send + use<> {
        let mut lost = self.shared.leader_lost.clone();
        lost.mark_unchanged();
        async move {
            if lost.changed().await.is_err() {
                std::future::pending::<()>().await;
            }
        }
    }

    /// The other voter with the longest log among those for which `is_eligible` holds, if this member leads.
    pub(crate) fn successor(&self, is_eligible: fn(&Peer) -> bool) -> Option<MemberId> {
        let view = self.view();
        self.shared.peers.leadership().successor(&view, |_, peer| is_eligible(peer)).map(MemberId)
    }

    /// Transfers leadership, also if the caller stops waiting. Returns the next leader, which need not be `target`;
    /// `None` if this member stays because the target was not ready in time.
    pub(crate) async fn transfer(
        &self,
        target: MemberId,
        fallback: Fallback,
    ) -> Result<Option<u64>, Ended> {
        let term = self.state.borrow().epoch.0;
        if !self.begin_transfer(target, fallback).await? {
            return Ok(None);
        }
        let mut state = self.state.clone();
        let next = state.wait_for(|it| it.epoch.0 > term && it.leader != Leader::Unknown).await;
        Ok(self.member_in(&*next.map_err(|_| Ended)?))
    }

    /// Returns whether the target was ready in time. If so, this member's term ends soon.
    pub(crate) async fn begin_transfer(
        &self,
        target: MemberId,
        fallback: Fallback,
    ) -> Result<bool, Ended> {
        let (sender, has_begun) = oneshot::channel();
        let event = Event::Transfer { target: target.0, fallback };
        let request = Request { event, has_begun: sender };
        self.shared.requests.send(request).await.map_err(|_| Ended)?;
        has_begun.await.map_err(|_| Ended)
    }

    /// When this member last became the leader.
    pub(crate) fn elected_at(&self) -> Option<Instant> {
        self.state.borrow().elected_at
    }

    /// How often a leader became known. One that was lost and came back counts again.
    pub(crate) fn changes(&self) -> u64 {
        self.state.borrow().changes
    }

    /// Completes when [`LeaderWatch::changes`] exceeds `changes`; with an error when raft has stopped.
    pub(crate) async fn changed_since(&mut self, changes: u64) -> Result<(), Ended> {
        let changed = self.state.wait_for(|state| state.changes > changes).await;
        changed.map(|_| ()).map_err(|_| Ended)
    }

    /// Completes when another member than `leader` leads, or none; with an error when raft has stopped. A leader that
    /// is only silent does not complete it.
    pub(crate) async fn changed_from(&mut self, leader: &Leader) -> Result<(), Ended> {
        loop {
            self.state.mark_unchanged();
            if !self.current().is_same_member(leader) {
                return Ok(());
            }
            self.state.changed().await.map_err(|_| Ended)?;
        }
    }
}

/// The later of openraft's `term` and the term of `leader`, with the leader of that term.
fn leader_in_term(term: u64, leader: Option<(u64, u64)>) -> (u64, Option<u64>) {
    match leader {
        Some((member, own)) if own >= term => (own, Some(member)),
        _ => (term, None),
    }
}

impl LeaderState {
    /// Sets the leader with its epoch. Returns whether anything has changed.
    pub(crate) fn set(&mut self, now: Instant, leader: Option<(Leader, (u64, u64))>) -> bool {
        let Some((leader, epoch)) = leader else {
            let was_known = std::mem::take(&mut self.leader) != Leader::Unknown;
            if was_known {
                self.lost_at = Some(now);
            }
            return was_known;
        };
        let is_new = self.leader == Leader::Unknown || self.epoch != epoch;
        if is_new {
            self.changes += 1;
            if leader == Leader::This {
                self.elected_at = Some(now);
            }
        }
        // The leader's URLs may have changed.
        let has_changed = is_new || self.leader != leader;
        self.leader = leader;
        self.epoch = epoch;
        has_changed
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn other(member: u64) -> Leader {
        Leader::Other { member, urls: ["http://there".to_owned()].into() }
    }

    #[test]
    fn a_leader_counts_only_in_its_own_term() {
        assert_eq!(leader_in_term(3, Some((7, 3))), (3, Some(7)));
        assert_eq!(leader_in_term(3, Some((7, 4))), (4, Some(7)), "elected just now");
        assert_eq!(
            leader_in_term(4, Some((7, 3))),
            (4, None),
            "replaced, and the new one is unknown"
        );
        assert_eq!(leader_in_term(4, None), (4, None));
    }

    #[test]
    fn changes_count_leaders_that_become_known_and_not_their_loss() {
        let (mut state, now) = (LeaderState::default(), Instant::now());
        let mut set = |leader| (state.set(now, leader), state.changes);
        assert_eq!(set(None), (false, 0));
        assert_eq!(set(Some((other(1), (5, 1)))), (true, 1));
        assert_eq!(set(Some((other(1), (5, 1)))), (false, 1), "nothing new");
        assert_eq!(set(None), (true, 1), "its loss is not counted");
        assert_eq!(set(Some((other(1), (5, 1)))), (true, 2), "the same one after none");
        assert_eq!(set(Some((other(1), (5, 2)))), (true, 3), "the same one after a silence");
        assert_eq!(set(Some((other(2), (6, 3)))), (true, 4));
        let moved = Leader::Other { member: 2, urls: ["http://elsewhere".to_owned()].into() };
        assert_eq!(set(Some((moved, (6, 3)))), (true, 4), "new URLs are not counted");
        assert_eq!(state.elected_at, None);
        for at in [now, now + Duration::from_secs(1)] {
            state.set(at, Some((Leader::This, (7, 0))));
            assert_eq!(state.elected_at, Some(now));
        }
    }
}
