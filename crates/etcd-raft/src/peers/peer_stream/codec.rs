//! Converts openraft's messages to and from `raftpb.Message`.

use bytes::Bytes;
use etcd_proto::raftpb::{Message, MessageType};
use openraft::raft::{
    AppendEntriesRequest, AppendError, TransferLeaderRequest, VoteRequest, VoteResponse,
};

use crate::log::records::{entry_from_wire, entry_to_wire};
use crate::types::openraft_types::{AppendResult, LogId, TypeConfig, Vote};
use crate::{Error, Position};

/// The context of vote requests after a leadership transfer, as in etcd's raft. Members must not refuse them although
/// their leader is alive.
const TRANSFER: &[u8] = b"CampaignTransfer";

/// The context of pre-vote requests of a member that cannot reach the leader's process any more.
const LEADER_FAILED: &[u8] = b"LeaderFailed";

/// The context of a conflict of a member that catches up after it has lost data. The leader must forget what the
/// member had acknowledged.
pub(crate) const REVERTED: &[u8] = b"Reverted";

/// A message with a vote and a position.
fn message(kind: MessageType, vote: Option<&Vote>, position: Option<LogId>) -> Message {
    let position = Position::of(position);
    let mut message = Message {
        r#type: kind.into(),
        log_term: position.term,
        index: position.index,
        ..Message::default()
    };
    if let Some(vote) = vote {
        message.term = vote.leader_id.term;
        message.vote_term = vote.leader_id.term;
        message.vote_for = vote.leader_id.voted_for;
        message.vote_committed = vote.committed;
    }
    message
}

/// The vote of a message.
pub(crate) fn vote(message: &Message) -> Vote {
    let mut vote = Vote::new(message.vote_term, message.vote_for);
    vote.committed = message.vote_committed;
    vote
}

fn position(message: &Message) -> Option<LogId> {
    Position { term: message.log_term, index: message.index }.log_id()
}

/// `kind` is `MsgApp`, or `MsgHeartbeat`.
pub(crate) fn append_to_wire(
    kind: MessageType,
    request: &AppendEntriesRequest<TypeConfig>,
) -> Message {
    let commit = Position::of(request.leader_commit);
    Message {
        entries: request.entries.iter().map(entry_to_wire).collect(),
        commit: commit.index,
        commit_term: commit.term,
        ..message(kind, Some(&request.vote), request.prev_log_id)
    }
}

pub(crate) fn append_from_wire(
    message: Message,
) -> Result<AppendEntriesRequest<TypeConfig>, Error> {
    let commit = Position { term: message.commit_term, index: message.commit };
    Ok(AppendEntriesRequest {
        vote: vote(&message),
        prev_log_id: position(&message),
        leader_commit: commit.log_id(),
        entries: message.entries.into_iter().map(entry_from_wire).collect::<Result<_, _>>()?,
    })
}

pub(crate) fn append_result_to_wire(kind: MessageType, result: &AppendResult) -> Message {
    match result {
        Ok(matching) => message(kind, None, *matching),
        Err(AppendError::Conflict { log_id: conflict, .. }) => {
            let position = Position::of(Some(*conflict));
            let message = message(kind, None, Some(*conflict));
            Message { reject: true, reject_hint: position.index, ..message }
        }
        Err(AppendError::HigherVote(vote)) => {
            Message { reject: true, ..message(kind, Some(vote), None) }
        }
    }
}

pub(crate) fn append_result_from_wire(message: &Message) -> AppendResult {
    if !message.reject {
        return Ok(position(message));
    }
    // Only a rejection for a higher vote has a member in its vote. Ids of members are not zero.
    match position(message) {
        Some(log_id) if message.vote_for == 0 => Err(AppendError::Conflict { log_id, hint: None }),
        _ => Err(AppendError::HigherVote(vote(message))),
    }
}

/// `kind` is `MsgVote` or `MsgPreVote`.
pub(crate) fn vote_request_to_wire(
    kind: MessageType,
    request: &VoteRequest<TypeConfig>,
) -> Message {
    let context = if request.leadership_transfer_from.is_some() { TRANSFER } else { b"" };
    Message {
        context: Bytes::from_static(context),
        ..message(kind, Some(&request.vote), request.last_log_id)
    }
}

/// A pre-vote request that reports that the leader has failed.
pub(crate) fn failed_leader_pre_vote_to_wire(request: &VoteRequest<TypeConfig>) -> Message {
    let context = Bytes::from_static(LEADER_FAILED);
    Message { context, ..vote_request_to_wire(MessageType::MsgPreVote, request) }
}

/// Whether a pre-vote request reports that the leader has failed.
pub(crate) fn reports_failed_leader(message: &Message) -> bool {
    message.context == LEADER_FAILED
}

/// Whether a vote request follows a leadership transfer.
pub(crate) fn is_transfer(message: &Message) -> bool {
    message.context == TRANSFER
}

pub(crate) fn vote_request_from_wire(message: &Message) -> VoteRequest<TypeConfig> {
    VoteRequest::new(vote(message), position(message))
}

pub(crate) fn vote_response_to_wire(
    kind: MessageType,
    response: &VoteResponse<TypeConfig>,
) -> Message {
    Message {
        reject: !response.vote_granted,
        ..message(kind, Some(&response.vote), response.last_log_id)
    }
}

pub(crate) fn vote_response_from_wire(message: &Message) -> VoteResponse<TypeConfig> {
    VoteResponse::new(vote(message), position(message), !message.reject)
}

/// A leadership transfer is sent to all voters. The context has the id of the new leader.
pub(crate) fn transfer_to_wire(request: &TransferLeaderRequest<TypeConfig>) -> Message {
    let last = request.last_log_id().copied();
    let context = Bytes::copy_from_slice(&request.to_node_id().to_be_bytes());
    Message { context, ..message(MessageType::MsgTimeoutNow, Some(request.from_leader()), last) }
}

pub(crate) fn transfer_from_wire(message: &Message) -> TransferLeaderRequest<TypeConfig> {
    // No member has the id 0.
    let target = message.context.first_chunk().map_or(0, |id| u64::from_be_bytes(*id));
    TransferLeaderRequest::new(vote(message), target, position(message))
}

/// The header of a snapshot: the leader's vote, and the position of the state.
pub(crate) fn snapshot_to_wire(vote: &Vote, position: Position) -> Message {
    message(MessageType::MsgSnap, Some(vote), position.log_id())
}

pub(crate) fn snapshot_response_to_wire(vote: &Vote) -> Message {
    message(MessageType::MsgSnapResp, Some(vote), None)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_transfer_names_the_new_leader_to_all_voters() {
        let last = Position { term: 3, index: 7 }.log_id();
        let request = TransferLeaderRequest::<TypeConfig>::new(Vote::new(3, 1), 2, last);
        let message = Message { to: 5, ..transfer_to_wire(&request) };
        assert_eq!(transfer_from_wire(&message), request);
    }
}
