//! Makes a leader step down that no quorum follows (Raft thesis, section 6.2).
//!
//! The heartbeats of such a leader would keep the followers that it still reaches from voting for another member, and
//! from noticing that they are cut off.

use openraft::ServerState;
use openraft::errors::Fatal;
use openraft::raft::VoteRequest;
use tokio::time::{Instant, sleep};

use crate::leadership::leader::LeaderWatch;
use crate::leadership::leader_liveness::LeaderLiveness;
use crate::openraft_types::{TypeConfig, Vote};
use crate::outbound::Peers;
use crate::state_machine::adapter::OpenRaft;
use crate::{Position, StateMachine};

/// The checks in an election timeout. They are counted, not timed, so a pause of the process counts once.
const CHECKS_PER_TIMEOUT: u32 = 4;

/// Checks the quorum whenever this member leads, until raft stops.
pub(crate) async fn run<M: StateMachine>(
    raft: OpenRaft<M>,
    peers: Peers,
    leader: LeaderWatch,
    liveness: LeaderLiveness,
) {
    let (timing, mut have_followers_ended) = (peers.timing(), false);
    let (mut servers, interval) =
        (leader.servers.clone(), timing.election_timeout / CHECKS_PER_TIMEOUT);
    let (mut last, mut failed_checks, mut failed_terms) = (None, 0, 0);
    while let Ok((own, term)) = servers
        .wait_for(|it| (it.state == ServerState::Leader).then_some((it.id, it.vote.leader_id.term)))
        .await
    {
        // Without this call the time until the next one would count as a pause of the process.
        leader.quorum_silences(term);
        let responded = leader.quorum_responded();
        liveness.confirmed(responded);
        let is_unchanged = last.replace((term, responded)) == Some((term, responded));
        failed_checks = if is_unchanged { failed_checks + 1 } else { 0 };
        have_followers_ended = is_unchanged && have_followers_ended
            || responded.is_some_and(|at| have_just_ended(&peers, &leader, at));
        let limit = match responded {
            Some(_) => {
                failed_terms = 0;
                timing.leader_timeout()
            }
            None => timing.first_quorum_timeout(failed_terms),
        };
        if interval * failed_checks >= limit {
            tracing::warn!(
                logger = "raft",
                "{own:x} stepped down to follower since quorum is not active"
            );
            peers.gate().set_survived_term(have_followers_ended.then_some(term));
            failed_terms += u32::from(responded.is_none());
            if abstain(&raft, term + 1).await.is_err() {
                return;
            }
        }
        sleep(interval).await;
    }
}

/// Whether each other voter has responded after the last response of a quorum, or has closed its connection within an
/// election timeout of it. Then no quorum is cut off from this leader and can elect another one: a partition or a pause
/// closes no connection so soon.
fn have_just_ended(peers: &Peers, leader: &LeaderWatch, responded: Instant) -> bool {
    let is_accounted_for = |id| {
        peers.confirmations().has_responded_after(id, responded)
            || !peers.is_connected_since(id, responded)
    };
    let others: Vec<u64> = leader.servers.with(|metrics| {
        metrics.membership_config.voter_ids().filter(|id| *id != metrics.id).collect()
    });
    responded.elapsed() < peers.timing().election_timeout
        && others.into_iter().all(is_accounted_for)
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
