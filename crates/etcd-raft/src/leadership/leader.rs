//! The leader, as this member knows it.

use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

use etcd_membership::MemberId;
use openraft::metrics::RaftServerMetrics;
use tokio::sync::watch;
use tokio::time::Instant;

use crate::StateMachine;
use crate::leadership::leader_liveness::LeaderLiveness;
use crate::openraft_metrics::{Ended, OpenRaftMetrics, ServerMetrics};
use crate::openraft_types::TypeConfig;
use crate::outbound::confirmations::Confirmations;
use crate::state_machine::adapter::OpenRaft;
use crate::tasks::Tasks;

/// How often a caller that waits for an election looks for its result.
const ELECTION_POLL_INTERVAL: Duration = Duration::from_millis(10);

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
    /// The last term in which this member was to step down.
    pub(crate) step_down_term: Arc<AtomicU64>,
    liveness: LeaderLiveness,
    confirmations: Confirmations,
    state: watch::Receiver<LeaderState>,
}

#[derive(Default)]
struct LeaderState {
    /// The last one that openraft named. It may be silent by now.
    leader: Leader,
    /// The leader's term, and the epoch of [`LeaderLiveness`].
    epoch: (u64, u64),
    /// How often a leader became known.
    changes: u64,
    /// When this member last became the leader.
    elected_at: Option<Instant>,
    /// When openraft last stopped naming a leader.
    lost_at: Option<Instant>,
}

impl LeaderWatch {
    /// Starts to watch openraft's metrics and the leader's heartbeats.
    pub(crate) fn start<M: StateMachine>(
        raft: &OpenRaft<M>,
        servers: ServerMetrics,
        liveness: LeaderLiveness,
        confirmations: Confirmations,
        tasks: &Tasks,
    ) -> LeaderWatch {
        let (sender, state) = watch::channel(LeaderState::default());
        tasks.spawn(update(servers.clone(), liveness.clone(), sender));
        let (metrics, step_down_term) = (OpenRaftMetrics::of(raft), Arc::default());
        LeaderWatch { metrics, servers, step_down_term, liveness, confirmations, state }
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
            if leader.is_some() || !self.had_recent_leader() {
                return leader;
            }
            // No event signals that a quorum has confirmed this member.
            tokio::time::sleep(ELECTION_POLL_INTERVAL).await;
        }
    }

    /// This member's own election counts too: confirmations are only sampled, so a short term may have none.
    fn had_recent_leader(&self) -> bool {
        self.liveness.had_recent_leader()
            || self.elected_at().is_some_and(|at| self.liveness.is_recent(at, Instant::now()))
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
        let member = match state.leader {
            Leader::Unknown => return None,
            Leader::This => self.metrics.with(|metrics| metrics.id),
            Leader::Other { member, .. } => member,
        };
        self.is_alive_since(state, Instant::now()).then_some(member)
    }

    fn is_alive_since(&self, state: &LeaderState, moment: Instant) -> bool {
        match state.leader {
            Leader::Unknown => false,
            Leader::Other { member, .. } => self.liveness.was_alive_since(member, moment),
            Leader::This => {
                self.quorum_responded().is_some_and(|at| self.liveness.is_recent(at, moment))
            }
        }
    }

    /// The latest time since which a quorum has responded to this member as its leader; now if it is the only voter.
    pub(crate) fn quorum_responded(&self) -> Option<Instant> {
        self.metrics.with(|metrics| self.confirmations.received(metrics))
    }

    /// See [`Confirmations::silences`]. This member must have led in `term`.
    pub(crate) fn quorum_silences(&self, term: u64) -> u64 {
        let (own, voters) = self.metrics.with(|metrics| {
            (metrics.id, metrics.membership_config.membership().get_joint_config().to_vec())
        });
        self.confirmations.silences(term, own, voters)
    }

    /// How long a follower took for its last responses to this leader.
    pub(crate) fn response_time(&self, member: MemberId) -> Duration {
        self.confirmations.response_time(member.0)
    }

    /// Whether no connection to this leader was found broken since then.
    pub(crate) fn is_connected_since(&self, leader: u64, moment: Instant) -> bool {
        self.liveness.is_connected_since(leader, moment)
    }

    /// Notes that a connection to this member broke.
    pub(crate) fn disconnected(&self, member: u64) {
        self.liveness.disconnected(member);
    }

    /// The voter other than `member`, the leader, that has the longest log. Among equals it is the one that
    /// responded last: in an idle cluster the log of a dead member is complete, too.
    pub(crate) fn successor(&self, member: MemberId) -> Option<MemberId> {
        self.successor_among(member, |_| true)
    }

    /// The same among the voters for which `is_eligible` holds.
    pub(crate) fn successor_among(
        &self,
        member: MemberId,
        is_eligible: impl Fn(u64) -> bool,
    ) -> Option<MemberId> {
        self.metrics.with(|metrics| {
            let replication = metrics.replication.as_ref()?;
            let voters = metrics.membership_config.voter_ids();
            let others = voters.filter(|id| *id != member.0 && is_eligible(*id));
            let responded = |id| Some(**metrics.heartbeat.as_ref()?.get(&id)?.as_ref()?);
            others
                .max_by_key(|id| (replication.get(id).copied().flatten(), responded(*id)))
                .map(MemberId)
        })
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

/// Updates the state until raft stops.
async fn update(
    mut servers: ServerMetrics,
    liveness: LeaderLiveness,
    state: watch::Sender<LeaderState>,
) {
    loop {
        let leader = servers.read_and_update(|metrics| live_leader(metrics, &liveness));
        state.send_if_modified(|state| state.set(leader));
        tokio::select! {
            changed = servers.changed() => if changed.is_err() {
                return;
            },
            () = liveness.epoch_started() => {}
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

/// The leader with its epoch, if openraft names one that is alive in its term.
fn live_leader(
    metrics: &RaftServerMetrics<TypeConfig>,
    liveness: &LeaderLiveness,
) -> Option<(Leader, (u64, u64))> {
    let member = metrics.current_leader?;
    let term = metrics.vote.leader_id.term;
    if member == metrics.id {
        return Some((Leader::This, (term, 0)));
    }
    let epoch = liveness.epoch(member, term)?;
    // The membership that this member has may not name the leader yet, so its URLs are unknown.
    let node = metrics.membership_config.get_node(&member)?;
    let urls = node.peer_urls.as_slice().into();
    Some((Leader::Other { member, urls }, (term, epoch)))
}

impl LeaderState {
    /// Sets the leader with its epoch. Returns whether anything has changed.
    fn set(&mut self, leader: Option<(Leader, (u64, u64))>) -> bool {
        let Some((leader, epoch)) = leader else {
            let was_known = std::mem::take(&mut self.leader) != Leader::Unknown;
            if was_known {
                self.lost_at = Some(Instant::now());
            }
            return was_known;
        };
        let is_new = self.leader == Leader::Unknown || self.epoch != epoch;
        if is_new {
            self.changes += 1;
            if leader == Leader::This {
                self.elected_at = Some(Instant::now());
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

    #[tokio::test(start_paused = true)]
    async fn changes_count_leaders_that_become_known_and_not_their_loss() {
        let mut state = LeaderState::default();
        let mut set = |leader| (state.set(leader), state.changes);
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
        state.set(Some((Leader::This, (7, 0))));
        assert_eq!(state.elected_at, Some(Instant::now()));
        tokio::time::advance(std::time::Duration::from_secs(1)).await;
        state.set(Some((Leader::This, (7, 0))));
        assert!(state.elected_at < Some(Instant::now()), "it was elected before");
    }
}
