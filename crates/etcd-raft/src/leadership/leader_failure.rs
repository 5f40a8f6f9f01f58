//! Replaces a leader whose process has ended, without waiting for an election timeout.
//!
//! A connection that breaks and is then refused shows that no process listens. If the leader's heartbeats stop, too,
//! a member asks the others whether they also miss them. If a quorum does, the member campaigns as the target of a
//! leadership transfer does: the leader's lease does not protect a leader that has ended. Any other failure is left
//! to the election timeout.

use std::sync::Arc;

use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use openraft::raft::{TransferLeaderRequest, VoteRequest};
use tokio::time::{Instant, sleep, sleep_until, timeout};

use crate::StateMachine;
use crate::leadership::leader::{Leader, LeaderWatch};
use crate::leadership::leader_liveness::LeaderLiveness;
use crate::openraft_types::{TypeConfig, Vote, vote_and_last_log_id};
use crate::outbound::{Peers, Purpose};
use crate::peer_stream::call::CallError;
use crate::peer_stream::codec;
use crate::peer_stream::connection::PeerConnection;
use crate::state_machine::adapter::OpenRaft;
use crate::timing::Timing;

/// So many heartbeat intervals without a heartbeat a leader has failed, if its connections are refused.
const MISSED_HEARTBEATS: u32 = 2;
/// So many heartbeat intervals are between attempts to connect to a leader that is alive and refuses connections.
const REFUSED_INTERVALS: u32 = 10;

/// What it takes to replace a failed leader.
pub(crate) struct LeaderFailure<M: StateMachine> {
    pub(crate) member: u64,
    pub(crate) raft: OpenRaft<M>,
    pub(crate) peers: Peers,
    pub(crate) leader: LeaderWatch,
    pub(crate) liveness: LeaderLiveness,
    pub(crate) timing: Timing,
}

impl<M: StateMachine> LeaderFailure<M> {
    /// Replaces each leader that fails, until raft stops.
    pub(crate) async fn run(self) {
        let mut watch = self.leader.clone();
        loop {
            let leader = watch.current();
            let replacing = async {
                match &leader {
                    Leader::Other { member, urls } => self.replace(*member, urls).await,
                    Leader::This | Leader::Unknown => std::future::pending().await,
                }
            };
            tokio::select! {
                changed = watch.changed_from(&leader) => if changed.is_err() {
                    return;
                },
                () = replacing => {}
            }
        }
    }

    /// Campaigns whenever this leader fails, until it sends a heartbeat again.
    async fn replace(&self, leader: u64, urls: &Arc<[String]>) {
        let interval = self.timing.heartbeat_interval;
        let connection = self.peers.connection(leader, urls, Purpose::Control);
        loop {
            connection.disconnected().await;
            if !is_refused(&connection).await {
                sleep(interval).await;
                continue;
            }
            // The last messages of a dead leader may arrive after the refusal. Only a second one shows that it lives.
            for _ in 0..2 {
                self.campaign_while_silent(leader).await;
            }
            // The refusal may date from before the leader's start.
            let _ = timeout(interval * REFUSED_INTERVALS, connection.connected()).await;
        }
    }

    /// Returns after the leader's next heartbeat, and campaigns while that is overdue.
    async fn campaign_while_silent(&self, leader: u64) {
        let interval = self.timing.heartbeat_interval;
        let last_heartbeat = self.liveness.last_heartbeat();
        let overdue = last_heartbeat.unwrap_or_else(Instant::now) + interval * MISSED_HEARTBEATS;
        sleep_until(overdue).await;
        // A supervisor may have started a new process by now, which takes connections, but does not lead.
        while self.liveness.last_heartbeat() == last_heartbeat {
            self.campaign(leader).await;
            // The other members may notice it later.
            sleep(interval / 2).await;
        }
    }

    /// Campaigns if a quorum would vote for this member.
    async fn campaign(&self, leader: u64) {
        let Ok((vote, last)) = self.raft.with_raft_state(vote_and_last_log_id).await else {
            return;
        };
        if vote.leader_id.voted_for != leader
            || !vote.committed
            || !self.peers.gate().status().may_campaign()
        {
            return;
        }
        let request = VoteRequest::new(Vote::new(vote.leader_id.term + 1, self.member), last);
        if self.has_quorum(leader, &request).await {
            tracing::info!(leader = %format_args!("{leader:x}"), "the leader has failed; campaigning");
            let campaign = TransferLeaderRequest::new(vote, self.member, last);
            // An error means that raft has stopped, or that another member campaigns.
            let _ = self.raft.handle_transfer_leader(campaign).await;
        }
    }

    /// Whether a quorum would grant this vote.
    async fn has_quorum(&self, leader: u64, request: &VoteRequest<TypeConfig>) -> bool {
        let voters = self.leader.metrics.with(|metrics| {
            let membership = &metrics.membership_config;
            let urls = |id: u64| membership.get_node(&id).map(|node| node.peer_urls.clone());
            membership.voter_ids().map(|id| (id, urls(id).unwrap_or_default())).collect::<Vec<_>>()
        });
        let is_voter = voters.iter().any(|(id, _)| *id == self.member);
        let quorum = voters.len() / 2 + 1;
        let others = voters.iter().filter(|(id, _)| *id != self.member && *id != leader);
        let mut responses: FuturesUnordered<_> = others
            .map(|(id, urls)| {
                let connection = self.peers.connection(*id, urls, Purpose::Control);
                let call = connection.call(codec::failed_leader_pre_vote_to_wire(request));
                timeout(self.timing.heartbeat_interval * MISSED_HEARTBEATS, call)
            })
            .collect();
        let mut granted = usize::from(is_voter);
        while is_voter && granted < quorum {
            match responses.next().await {
                Some(Ok(Ok(response))) => {
                    let response = codec::vote_response_from_wire(&response);
                    granted += usize::from(response.vote_granted);
                }
                Some(_) => {}
                None => return false,
            }
        }
        is_voter
    }
}

/// Whether no process listens at the URLs of a connection.
async fn is_refused(connection: &PeerConnection) -> bool {
    matches!(connection.ping().await, Err(CallError::Refused(_)))
}
