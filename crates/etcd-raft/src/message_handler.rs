//! Handles the messages of other members.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use etcd_budget::Pool;
use etcd_membership::{MemberId, Members};
use etcd_proto::raftpb::{Entry, Message, MessageType, ProposalBatch};
use openraft::raft::{StreamAppendError, TransferLeaderRequest};
use prost::Message as _;
use tokio::sync::{oneshot, watch};
use tonic::Status;

use crate::channels::Channels;
use crate::leader_confirmation::confirm_leader;
use crate::leader_liveness::LeaderLiveness;
use crate::log_store::LogView;
use crate::network::Peers;
use crate::openraft_types::{
    AppendEntriesRequest, LogId, RaftState, StreamAppendResult, Vote, vote_and_last_log_id,
};
use crate::peer_route::removed_status;
use crate::proposer::{ForwardResult, NO_DISK_SPACE, Submission};
use crate::state_machine_adapter::OpenRaft;
use crate::tasks::Tasks;
use crate::{DiskSpace, Position, StateMachine, codec, reconfiguration};

/// Handles the messages of other members.
pub(crate) struct MessageHandler<M: StateMachine> {
    pub(crate) member: MemberId,
    pub(crate) raft: OpenRaft<M>,
    pub(crate) channels: Channels,
    /// The members as applied here.
    pub(crate) members: watch::Receiver<Arc<Members>>,
    pub(crate) liveness: LeaderLiveness,
    pub(crate) peers: Peers,
    pub(crate) heartbeat_interval: Duration,
    /// Whether the log had entries when this member started.
    pub(crate) had_log: bool,
    pub(crate) log: LogView,
    pub(crate) tasks: Tasks,
}

impl<M: StateMachine> MessageHandler<M> {
    /// Refuses members that were removed from the cluster.
    pub(crate) fn check_removed(&self, member: MemberId) -> Result<(), Status> {
        if self.members.borrow().is_removed(member) { Err(removed_status()) } else { Ok(()) }
    }

    /// Whether a request has entries, and the disk is too full for them.
    pub(crate) fn lacks_space_for(&self, request: &Message) -> bool {
        request.r#type == MessageType::MsgApp as i32
            && !request.entries.is_empty()
            && self.peers.disk_spaces().own() == DiskSpace::Full
    }

    pub(crate) async fn respond(&self, message: Message) -> Result<Message, Status> {
        let sequence = message.sequence;
        let from = message.from;
        let kind = MessageType::try_from(message.r#type).unwrap_or(MessageType::MsgHup);
        // Large futures are boxed, so that they do not enlarge that of every append.
        let response = match kind {
            MessageType::MsgApp => self.append(append_request(message)?).await?,
            MessageType::MsgHeartbeat => Box::pin(self.heartbeat(message)).await?,
            MessageType::MsgVote => {
                let response =
                    Box::pin(self.raft.vote(codec::vote_request_from_wire(&message))).await;
                codec::vote_response_to_wire(MessageType::MsgVoteResp, &response.map_err(stopped)?)
            }
            MessageType::MsgPreVote => Box::pin(self.pre_vote(&message)).await?,
            MessageType::MsgTimeoutNow => Box::pin(self.transfer(&message)).await?,
            MessageType::MsgReadIndex => Box::pin(self.read_index()).await,
            MessageType::MsgProp => self.propose(message.entries).await?,
            MessageType::MsgMemberChange => {
                Box::pin(reconfiguration::respond(&self.channels.member_changes, &message)).await?
            }
            MessageType::MsgGreeting => {
                if message.reject {
                    // If the queue is full, the follower reports again.
                    let _ = self.channels.unreachable_reports.try_send(from);
                }
                Message { r#type: MessageType::MsgGreeting.into(), ..Message::default() }
            }
            _ => return Err(Status::unimplemented(format!("message type {kind:?}"))),
        };
        Ok(Message { sequence, to: from, from: self.member.0, ..response })
    }

    /// If the candidate reports that the leader has failed, and this member agrees, the leader's lease ends: else
    /// openraft would refuse other candidates for an election timeout.
    async fn pre_vote(&self, message: &Message) -> Result<Message, Status> {
        let request = codec::vote_request_from_wire(message);
        if codec::reports_failed_leader(message) && self.is_leader_silent() {
            let (vote, last) =
                self.raft.with_raft_state(vote_and_last_log_id).await.map_err(stopped)?;
            let candidate = request.vote.leader_id.voted_for;
            // Of two members that could lead, only one campaigns: else each could get half of the votes.
            if (request.last_log_id, candidate) > (last, self.member.0) {
                let end_lease = TransferLeaderRequest::new(vote, candidate, last);
                let ended = self.raft.handle_transfer_leader(end_lease).await.map_err(stopped)?;
                // It is for the target of a transfer to fail, which this member is not.
                drop(ended);
            }
        }
        let response = self.raft.pre_vote(request).await.map_err(stopped)?;
        Ok(codec::vote_response_to_wire(MessageType::MsgPreVoteResp, &response))
    }

    /// Whether the last heartbeat is overdue. The candidate has waited for two intervals.
    fn is_leader_silent(&self) -> bool {
        let last = self.liveness.last_heartbeat();
        last.is_some_and(|last| last.elapsed() > self.heartbeat_interval * 3 / 2)
    }

    async fn append(&self, request: AppendEntriesRequest) -> Result<Message, Status> {
        self.log.set_leader_commit(request.leader_commit);
        let result = self.append_request(request).await?;
        Ok(codec::append_result_to_wire(MessageType::MsgAppResp, &result))
    }

    /// Openraft responds when all earlier entries are synced. A heartbeat, and with it every read index, only asks
    /// whether this member follows the leader, which needs no disk.
    async fn heartbeat(&self, message: Message) -> Result<Message, Status> {
        let request = append_request(message)?;
        let (vote, previous, committed) =
            (request.vote, request.prev_log_id, request.leader_commit);
        let follows = async {
            let (sender, follows) = oneshot::channel();
            let check = move |state: &RaftState| {
                // If entries are missing, openraft responds with a conflict.
                let follows = *state.vote_ref() == vote && has(state, previous);
                // Openraft may have responded by now.
                let _ = sender.send(follows);
            };
            self.raft.external_request(check).await.ok()?;
            follows.await.ok()
        };
        let result = tokio::select! {
            // Polled in this order, so openraft has handled the heartbeat before it runs the check.
            biased;
            result = self.append_request(request) => result?,
            Some(true) = follows => {
                self.record_leader(&vote);
                Ok(previous)
            }
        };
        if matches!(result, Err(StreamAppendError::Conflict(_))) {
            self.check_lost_entries(previous.min(committed)).await?;
        }
        let response = codec::append_result_to_wire(MessageType::MsgHeartbeatResp, &result);
        Ok(Message { context: self.peers.disk_spaces().to_wire(), ..response })
    }

    /// Fails this member if its log ends before `acknowledged`: a committed entry that it has acknowledged to this
    /// leader. A member that is added, or added again, starts with an empty log, and may end before that.
    async fn check_lost_entries(&self, acknowledged: Option<LogId>) -> Result<(), Status> {
        let last = self.raft.with_raft_state(|state: &RaftState| state.log_ids.last().copied());
        let last = Position::of(last.await.map_err(stopped)?).index;
        let acknowledged = Position::of(acknowledged).index;
        if self.had_log && last < acknowledged {
            self.tasks.report_damage(format!(
                "tocommit({acknowledged}) is out of range [lastIndex({last})]: the raft log has lost entries that \
                 this member had acknowledged, as if its disk had been replaced by an old copy; start it again, and \
                 it recovers its data from the other members"
            ));
            return Err(Status::data_loss("this member has lost entries that it had acknowledged"));
        }
        Ok(())
    }

    async fn append_request(
        &self,
        request: AppendEntriesRequest,
    ) -> Result<StreamAppendResult, Status> {
        let (vote, previous) = (request.vote, request.prev_log_id);
        let last = request.entries.last().map(|entry| entry.log_id).or(previous);
        let response = self.raft.append_entries(request).await.map_err(stopped)?;
        let result = response.into_stream_result(previous, last);
        // A conflict is a response to the current leader, too. Only a higher vote means that it is outdated.
        if !matches!(result, Err(StreamAppendError::HigherVote(_))) {
            self.record_leader(&vote);
        }
        Ok(result)
    }

    /// Notes a message of the leader of this vote.
    pub(crate) fn record_leader(&self, vote: &Vote) {
        self.liveness.heartbeat(vote.leader_id.voted_for, vote.leader_id.term);
    }

    async fn transfer(&self, message: &Message) -> Result<Message, Status> {
        let request = codec::transfer_from_wire(message);
        let response = self.raft.handle_transfer_leader(request).await.map_err(stopped)?;
        let kind = MessageType::MsgTimeoutNow.into();
        Ok(Message { r#type: kind, reject: response.is_err(), ..Message::default() })
    }

    async fn read_index(&self) -> Message {
        let kind = MessageType::MsgReadIndexResp.into();
        match confirm_leader(&self.raft, &self.peers).await {
            Some(Position { index, .. }) => Message { r#type: kind, index, ..Message::default() },
            None => Message { r#type: kind, reject: true, ..Message::default() },
        }
    }

    async fn propose(&self, entries: Vec<Entry>) -> Result<Message, Status> {
        // The member that forwards them bounds their bytes.
        let bytes = entries.iter().map(|entry| entry.data.len()).sum();
        let _memory = self.peers.budget().charge(Pool::Replication, bytes);
        let mut proposals = Vec::new();
        for entry in entries {
            let batch = ProposalBatch::decode(entry.data)
                .map_err(|error| Status::invalid_argument(error.to_string()))?;
            proposals.extend(batch.proposals);
        }
        let (sender, result) = oneshot::channel();
        let submission = Submission::Forwarded { proposals, result: sender };
        let queued = self.channels.submissions.send(submission).await;
        queued.map_err(|_| Status::unavailable("the member is stopping"))?;
        let kind = MessageType::MsgPropResp.into();
        match result.await {
            Ok(ForwardResult::Refused) => {
                Ok(Message { r#type: kind, reject: true, ..Message::default() })
            }
            Ok(ForwardResult::NoDiskSpace) => {
                let context = Bytes::from_static(NO_DISK_SPACE);
                Ok(Message { r#type: kind, reject: true, context, ..Message::default() })
            }
            // The result is unknown. The other member may retry only commands that are in no log.
            Err(_) => Ok(Message { r#type: kind, ..Message::default() }),
            Ok(ForwardResult::Appended(index)) => {
                Ok(Message { r#type: kind, index, ..Message::default() })
            }
        }
    }
}

fn append_request(message: Message) -> Result<AppendEntriesRequest, Status> {
    codec::append_from_wire(message).map_err(|error| Status::invalid_argument(error.to_string()))
}

/// Whether an entry is in the log, or was purged from it.
fn has(state: &RaftState, entry: Option<LogId>) -> bool {
    let log = &state.log_ids;
    entry.is_none_or(|entry| log.get(entry.index) == Some(entry) || log.purged() >= Some(&entry))
}

fn stopped(error: impl std::fmt::Display) -> Status {
    Status::unavailable(error.to_string())
}
