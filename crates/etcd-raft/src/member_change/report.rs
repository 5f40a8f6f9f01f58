//! The message in which a rejoining member asks another one for its term, its log and its members.
//!
//! It is a pre-vote request that no member grants.

use bytes::Bytes;
use etcd_proto::raftpb::{Message, MessageType};
use openraft::raft::VoteResponse;
use serde::{Deserialize, Serialize};

use crate::Position;
use crate::log::status_record::{Addresses, StatusRecord, encode};
use crate::peers::gate::Gate;
use crate::peers::peer_stream::codec;
use crate::recovery::history::History;
use crate::recovery::survey::Report;
use crate::state_machine::adapter::OpenRaft;
use crate::types::openraft_types::{RaftState, Vote, addresses};

/// The context of the request.
const REPORT: &[u8] = b"Report";

/// The response.
pub(crate) struct ReportResponse {
    pub(crate) vote: Vote,
    pub(crate) last: Position,
    pub(crate) details: Details,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct Details {
    pub(crate) report: Report,
    pub(crate) history: History,
    pub(crate) addresses: Addresses,
}

pub(crate) fn request() -> Message {
    let context = Bytes::from_static(REPORT);
    Message { r#type: MessageType::MsgPreVote.into(), context, ..Message::default() }
}

pub(crate) fn is_request(pre_vote: &Message) -> bool {
    pre_vote.context == REPORT
}

impl ReportResponse {
    /// The response of this member; `None` if raft has stopped.
    pub(crate) async fn own(raft: &OpenRaft, gate: &Gate) -> Option<ReportResponse> {
        let StatusRecord { status, history } = gate.record();
        let (survived_term, own) = (gate.survived_term(), *raft.node_id());
        let respond = move |state: &RaftState| {
            let (vote, last) = (*state.vote_ref(), Position::of(state.log_ids.last().copied()));
            let both = [state.membership_state.committed(), state.membership_state.effective()];
            let addresses: Addresses = both.iter().flat_map(|it| addresses(it)).collect();
            let voters = both.map(|membership| membership.voter_ids().collect());
            let members = addresses.keys().copied().collect();
            let (term, candidate) = (vote.leader_id.term, vote.leader_id.voted_for);
            let is_last_leader = survived_term == Some(last.term) && [0, own].contains(&candidate);
            let report = Report { status, term, last, voters, members, is_last_leader };
            ReportResponse { vote, last, details: Details { report, history, addresses } }
        };
        raft.with_raft_state(respond).await.ok()
    }

    pub(crate) fn to_wire(&self) -> Message {
        let refusal = VoteResponse::new(self.vote, self.last.log_id(), false);
        let message = codec::vote_response_to_wire(MessageType::MsgPreVoteResp, &refusal);
        Message { context: encode(&self.details), ..message }
    }

    pub(crate) fn from_wire(message: &Message) -> Option<ReportResponse> {
        let VoteResponse { vote, last_log_id, .. } = codec::vote_response_from_wire(message);
        let details = serde_json::from_slice(&message.context).ok()?;
        Some(ReportResponse { vote, last: Position::of(last_log_id), details })
    }
}
