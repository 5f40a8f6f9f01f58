//! Responds to requests for votes and pre-votes.
//!
//! A member refuses candidates while its leader is alive (Raft thesis, section 4.2.3). This module decides that in
//! the place of openraft's lease.

use etcd_proto::raftpb::{Message, MessageType};
use openraft::ServerState;
use openraft::raft::VoteResponse;
use tonic::Status;

use super::{MessageHandler, stopped};
use crate::openraft_types::vote_and_last_log_id;
use crate::peer_stream::codec;
use crate::{Position, StateMachine};

impl<M: StateMachine> MessageHandler<M> {
    pub(super) async fn vote(&self, message: &Message) -> Result<Message, Status> {
        let mut request = codec::vote_request_from_wire(message);
        let is_free = codec::is_transfer(message) || !self.has_other_leader(message.vote_for);
        let response = if is_free && self.may_vote_for(Position::of(request.last_log_id)) {
            // This overrides the lease. Asking openraft for its vote would let later requests overtake this one.
            request.leadership_transfer_from = Some(self.leader.servers.with(|it| it.vote));
            self.raft.vote(request).await.map_err(stopped)?
        } else {
            let (vote, last) =
                self.raft.with_raft_state(vote_and_last_log_id).await.map_err(stopped)?;
            VoteResponse::new(vote, last, false)
        };
        Ok(codec::vote_response_to_wire(MessageType::MsgVoteResp, &response))
    }

    /// Grants it if [`MessageHandler::vote`] would, or if the candidate reports that the leader has failed, and this
    /// member agrees.
    pub(super) async fn pre_vote(&self, message: &Message) -> Result<Message, Status> {
        let request = codec::vote_request_from_wire(message);
        let (vote, last) =
            self.raft.with_raft_state(vote_and_last_log_id).await.map_err(stopped)?;
        let candidate = request.vote.leader_id;
        // Of two members that could lead, only one campaigns: else each could get half of the votes.
        let has_leader_failed = codec::reports_failed_leader(message)
            && self.is_heartbeat_overdue()
            && (request.last_log_id, candidate.voted_for) > (last, self.member.0);
        let is_granted = (has_leader_failed || !self.has_other_leader(candidate.voted_for))
            && (candidate.term > vote.leader_id.term || request.vote == vote)
            && request.last_log_id >= last
            && self.may_vote_for(Position::of(request.last_log_id));
        let response = VoteResponse::new(vote, last, is_granted);
        Ok(codec::vote_response_to_wire(MessageType::MsgPreVoteResp, &response))
    }

    fn may_vote_for(&self, last: Position) -> bool {
        self.peers.gate().status().may_vote_for(last)
    }

    /// Whether a leader was alive within the election timeout. One that is the candidate itself has restarted.
    fn has_other_leader(&self, candidate: u64) -> bool {
        let timeout = self.timing.election_timeout;
        match self.leader.servers.with(|metrics| (metrics.state, metrics.vote.leader_id.term)) {
            // A new leader has had no time for responses yet.
            (ServerState::Leader, _) => {
                self.leader.quorum_responded().is_none_or(|at| at.elapsed() < timeout)
            }
            (_, term) => {
                self.liveness.heard_within(timeout, term).is_some_and(|id| id != candidate)
            }
        }
    }

    /// The candidate has waited for two intervals.
    fn is_heartbeat_overdue(&self) -> bool {
        let last = self.liveness.last_heartbeat();
        last.is_some_and(|last| last.elapsed() > self.timing.heartbeat_interval * 3 / 2)
    }
}
