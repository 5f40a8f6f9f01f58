//! Responds to requests for votes and pre-votes. The rules of etcd-leadership take the place of openraft's lease.

use etcd_leadership::Candidacy;
use etcd_membership::MemberId;
use etcd_proto::raftpb::{Message, MessageType};
use openraft::raft::VoteResponse;
use tokio::time::Instant;
use tonic::Status;

use super::{MessageHandler, stopped};
use crate::Position;
use crate::peers::peer_stream::codec;
use crate::types::openraft_types::vote_and_last_log_id;

impl MessageHandler {
    pub(super) async fn vote(&self, message: &Message) -> Result<Message, Status> {
        let mut request = codec::vote_request_from_wire(message);
        let candidacy =
            if codec::is_transfer(message) { Candidacy::Transfer } else { Candidacy::Timeout };
        let is_free = !self.refuses(message.vote_for, candidacy);
        let response = if is_free && self.may_vote_for(Position::of(request.last_log_id)) {
            // This overrides the lease. Asking openraft for its vote would let later requests overtake this one.
            request.leadership_transfer_from = Some(self.leader.servers.with(|it| it.vote));
            self.raft.vote(request).await.map_err(stopped)?
        } else {
            let (vote, last) =
                self.raft.with_raft_state(vote_and_last_log_id).await.map_err(stopped)?;
            VoteResponse::new(vote, last, false)
        };
        if response.vote_granted {
            let candidate = MemberId(message.vote_for);
            let term = response.vote.leader_id.term;
            tracing::info!(
                logger = "raft",
                "{} cast MsgVote for {candidate} at term {term}",
                self.member
            );
        }
        Ok(codec::vote_response_to_wire(MessageType::MsgVoteResp, &response))
    }

    /// Grants it if [`MessageHandler::vote`] would, or if the candidate reports that the leader has failed, and this
    /// member agrees.
    pub(super) async fn pre_vote(&self, message: &Message) -> Result<Message, Status> {
        let request = codec::vote_request_from_wire(message);
        let (vote, last) =
            self.raft.with_raft_state(vote_and_last_log_id).await.map_err(stopped)?;
        let candidate = request.vote.leader_id;
        let outranks = (request.last_log_id, candidate.voted_for) > (last, self.member.0);
        let candidacy = match codec::reports_failed_leader(message) {
            true => Candidacy::LeaderFailed { outranks },
            false => Candidacy::Timeout,
        };
        let is_granted = !self.refuses(candidate.voted_for, candidacy)
            && (candidate.term > vote.leader_id.term || request.vote == vote)
            && request.last_log_id >= last
            && self.may_vote_for(Position::of(request.last_log_id));
        if is_granted {
            self.peers.leadership().granted_pre_vote(candidate.voted_for);
        }
        let response = VoteResponse::new(vote, last, is_granted);
        Ok(codec::vote_response_to_wire(MessageType::MsgPreVoteResp, &response))
    }

    fn may_vote_for(&self, last: Position) -> bool {
        let gate = self.peers.gate();
        let voters =
            || self.leader.servers.with(|it| Vec::from_iter(it.membership_config.voter_ids()));
        gate.status().may_vote_for(last) && (last.term > 0 || !gate.awaits_founders(voters()))
    }

    fn refuses(&self, candidate: u64, candidacy: Candidacy) -> bool {
        self.peers.leadership().refuses(Instant::now(), candidate, candidacy)
    }
}
