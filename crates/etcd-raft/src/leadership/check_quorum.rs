//! Makes a leader step down that no quorum follows (Raft thesis, section 6.2).
//!
//! Openraft's leader only stops taking proposals. Its heartbeats would keep the followers that it still reaches from
//! voting for another member, and from noticing that they are cut off.

use std::time::Duration;

use openraft::ServerState;
use openraft::errors::Fatal;
use openraft::raft::VoteRequest;
use tokio::time::sleep;

use crate::leadership::leader_liveness::LeaderLiveness;
use crate::network::Peers;
use crate::openraft_metrics::{OpenRaftMetrics, ServerMetrics};
use crate::openraft_types::{TypeConfig, Vote};
use crate::state_machine::adapter::OpenRaft;
use crate::{Position, StateMachine};

/// The checks in an election timeout. They are counted, not timed, so a pause of the process counts once.
const CHECKS_PER_TIMEOUT: u32 = 4;
/// The leader steps down after so many checks in a row without a new confirmation by a quorum.
const FAILED_CHECKS: u32 = 2 * CHECKS_PER_TIMEOUT;

/// Checks the quorum whenever this member leads, until raft stops.
pub(crate) async fn run<M: StateMachine>(
    raft: OpenRaft<M>,
    mut servers: ServerMetrics,
    peers: Peers,
    liveness: LeaderLiveness,
    election_timeout: Duration,
) {
    let metrics = OpenRaftMetrics::of(&raft);
    let (mut last, mut failed) = (None, 0);
    while let Ok(term) = servers
        .wait_for(|it| (it.state == ServerState::Leader).then_some(it.vote.leader_id.term))
        .await
    {
        let confirmed = (term, metrics.with(|it| peers.confirmations().by_quorum(term, it)));
        liveness.confirmed(confirmed.1);
        failed = if last.replace(confirmed) == Some(confirmed) { failed + 1 } else { 0 };
        if failed >= FAILED_CHECKS {
            let own = metrics.with(|metrics| metrics.id);
            tracing::warn!(
                logger = "raft",
                "{own:x} stepped down to follower since quorum is not active"
            );
            if abstain(&raft, term + 1).await.is_err() {
                return;
            }
        }
        sleep(election_timeout / CHECKS_PER_TIMEOUT).await;
    }
}

/// Moves this member to `term` as a follower that grants no vote in it. Has no effect if it is in that term already,
/// or in a later one. The term is on disk when this returns.
pub(crate) async fn abstain<M: StateMachine>(
    raft: &OpenRaft<M>,
    term: u64,
) -> Result<(), Fatal<TypeConfig>> {
    let longest = Position { term: u64::MAX, index: u64::MAX }.log_id();
    let mut vote = raft.with_raft_state(|state| *state.vote_ref()).await?;
    loop {
        // No member has the id 0. Only a lease that has begun meanwhile makes openraft refuse this request.
        let mut request = VoteRequest::new(Vote::new(term, 0), longest);
        request.leadership_transfer_from = Some(vote);
        vote = raft.vote(request).await.map_err(|_| Fatal::Stopped)?.vote;
        if vote.leader_id.term >= term {
            return Ok(());
        }
    }
}
