//! Handles the messages of other members.

mod votes;

use std::sync::OnceLock;

use bytes::Bytes;
use etcd_budget::Pool;
use etcd_leadership::Timing;
use etcd_membership::MemberId;
use etcd_peer_protocol::ping_request;
use etcd_proto::raftpb::{Message, MessageType, ProposalBatch};
use openraft::ServerState;
use openraft::raft::AppendError;
use prost::Message as _;
use tokio::sync::{oneshot, watch};
use tonic::Status;
use tonic::service::Routes;

use crate::comparison::message::{ChecksumRequest, ChecksumResponse};
use crate::inbound::channels::Channels;
use crate::leader::watch::LeaderWatch;
use crate::log::store::LogView;
use crate::member_change::report::{self, ReportResponse};
use crate::peers::links;
use crate::peers::outbound::Peers;
use crate::peers::outbound::priorities::Priorities;
use crate::peers::peer_stream::codec;
use crate::peers::peer_stream::tunnel;
use crate::peers::snapshot::Snapshot;
use crate::recovery::member_status::{Event, MemberStatus};
use crate::requests::proposer::forwarding::{ForwardResult, ForwardedBatch};
use crate::requests::read_index::leader_confirmation::confirm_leader;
use crate::runtime::tasks::Tasks;
use crate::state_machine::adapter::OpenRaft;
use crate::types::openraft_types::{AppendEntriesRequest, AppendResult, Vote, addresses};
use crate::{Position, RunningChecksum};

/// Handles the messages of other members.
pub(crate) struct MessageHandler {
    pub(crate) member: MemberId,
    pub(crate) raft: OpenRaft,
    pub(crate) channels: Channels,
    pub(crate) applied: watch::Receiver<Position>,
    pub(crate) checksum: Option<RunningChecksum>,
    pub(crate) leader: LeaderWatch,
    pub(crate) peers: Peers,
    pub(crate) timing: Timing,
    pub(crate) log: LogView,
    pub(crate) tasks: Tasks,
    /// The program's gRPC services, for calls through a [`tunnel`].
    pub(crate) services: OnceLock<Routes>,
}

impl MessageHandler {
    /// Whether the disk is too full for the entries of these requests. Entries that a full disk
    /// still accepts are deducted from its allowance.
    pub(crate) fn lacks_space_for(&self, requests: &[Message]) -> bool {
        !self.peers.disk_spaces().admit(|| self.new_bytes(requests))
    }

    /// Waits until the disk has space for the entries of these requests.
    pub(crate) async fn wait_for_space(&self, requests: &[Message]) {
        self.peers.disk_spaces().wait_for_space(|| self.new_bytes(requests)).await;
    }

    /// A new leader probes with entries that this member has already, which take no space.
    fn new_bytes(&self, requests: &[Message]) -> usize {
        let applied = self.applied.borrow().index;
        let appends = requests.iter().filter(|it| it.r#type == MessageType::MsgApp as i32);
        let new = appends.flat_map(|it| &it.entries).filter(|entry| entry.index > applied);
        new.map(prost::Message::encoded_len).sum()
    }

    pub(crate) async fn respond(&self, message: Message) -> Result<Message, Status> {
        let sequence = message.sequence;
        let from = message.from;
        let kind = MessageType::try_from(message.r#type).unwrap_or(MessageType::MsgHup);
        // Large futures are boxed, so that they do not enlarge that of every append.
        let response = match kind {
            MessageType::MsgApp => self.append(message).await?,
            MessageType::MsgHeartbeat => Box::pin(self.heartbeat(message)).await?,
            MessageType::MsgPreVote if report::is_request(&message) => {
                Box::pin(self.report()).await?
            }
            MessageType::MsgVote => Box::pin(self.vote(&message)).await?,
            MessageType::MsgPreVote => Box::pin(self.pre_vote(&message)).await?,
            MessageType::MsgTimeoutNow => Box::pin(self.transfer(&message)).await?,
            MessageType::MsgReadIndex => Box::pin(self.read_index()).await,
            MessageType::MsgBoundProp => self.propose(message).await?,
            MessageType::MsgMemberChange => {
                Box::pin(self.channels.member_changes.respond(&message)).await?
            }
            MessageType::MsgGreeting if tunnel::is_call(&message) => {
                Box::pin(tunnel::respond(self.services.get().cloned(), message)).await
            }
            MessageType::MsgGreeting if links::is_request(&message) => {
                let members = self.leader.servers.with(|it| addresses(&it.membership_config));
                Box::pin(links::respond(&self.peers, members)).await
            }
            MessageType::MsgGreeting => ChecksumRequest::from_wire(&message)
                .map_or_else(ping_request, |it| self.checksum(it)),
            _ => return Err(Status::unimplemented(format!("message type {kind:?}"))),
        };
        Ok(Message { sequence, to: from, from: self.member.0, ..response })
    }

    fn checksum(&self, ChecksumRequest { index, needs_restart }: ChecksumRequest) -> Message {
        if needs_restart && let Some(comparisons) = self.peers.gate().comparisons() {
            comparisons.report_uncovered(index);
        }
        let own = self.checksum.as_ref();
        let checksum = own.and_then(|own| own.up_to(index));
        // It is read after the checksum, which a snapshot may have just replaced.
        let is_from_snapshot = own.is_some_and(RunningChecksum::is_from_snapshot);
        let has_difference =
            own.is_some() && self.applied.borrow().index > 0 && self.peers.gate().has_difference();
        let led_term = self.leader.servers.with(|metrics| {
            (metrics.state == ServerState::Leader).then_some(metrics.vote.leader_id.term)
        });
        // A log that is closed has no last entry.
        let last_index = self.log.last().index;
        let led_term = led_term.filter(|_| last_index > 0);
        ChecksumResponse { checksum, is_from_snapshot, has_difference, led_term, last_index }
            .to_wire()
    }

    async fn report(&self) -> Result<Message, Status> {
        let response = ReportResponse::own(&self.raft, self.peers.gate()).await;
        Ok(response.ok_or_else(|| stopped("the member is stopping"))?.to_wire())
    }

    /// The leader sends its history until a request of its stream has matched this member's log.
    async fn append(&self, message: Message) -> Result<Message, Status> {
        let gate = self.peers.gate();
        let has_history = !message.context.is_empty();
        if has_history {
            gate.follow_encoded(&message.context)?;
        } else if gate.status() == MemberStatus::Joining || !gate.status().may_follow() {
            return Err(Status::unavailable("the member does not follow this leader yet"));
        }
        let request = append_request(message)?;
        let applied = *self.applied.borrow();
        let ids = request.entries.iter().map(|entry| entry.log_id);
        let overlap = Position::of(
            ids.take_while(|id| id.index < applied.index).last().or(request.prev_log_id),
        );
        if has_history || overlap.term > applied.term {
            self.check_divergence(&request.vote, overlap)?;
        }
        self.log.set_leader_commit(request.leader_commit);
        let result = self.append_request(request).await?;
        Ok(self.append_response(MessageType::MsgAppResp, &result, Bytes::new()))
    }

    fn append_response(&self, kind: MessageType, result: &AppendResult, context: Bytes) -> Message {
        let is_reverted = matches!(result, Err(AppendError::Conflict { .. }))
            && matches!(self.peers.gate().status(), MemberStatus::CatchingUp { .. });
        let context = if is_reverted { Bytes::from_static(codec::REVERTED) } else { context };
        Message { context, ..codec::append_result_to_wire(kind, result) }
    }

    /// A heartbeat names only entries that this member has acknowledged, so its response waits for no disk.
    async fn heartbeat(&self, message: Message) -> Result<Message, Status> {
        self.peers.gate().follow_encoded(&message.context)?;
        let request = append_request(message)?;
        let (vote, previous) = (request.vote, request.prev_log_id);
        let committed = Position::of(request.leader_commit);
        self.check_divergence(&vote, committed)?;
        let result = self.append_request(request).await?;
        // The previous entry of a heartbeat is the last one that this member has acknowledged.
        if matches!(result, Err(AppendError::Conflict { .. })) {
            let (gate, entry) = (self.peers.gate(), Position::of(previous));
            gate.observe(Event::LostEntry { leader: vote.leader_id.voted_for, entry });
            gate.check_may_follow()
                .inspect_err(|_| tracing::warn!("{}", self.out_of_range(entry)))?;
        }
        let fitness = self.fitness(committed);
        let response = self.append_response(MessageType::MsgHeartbeatResp, &result, fitness);
        // The leader compares its own progress with the applied index.
        Ok(Message { commit: self.applied.borrow().index, ..response })
    }

    /// The `context` of a heartbeat's response: a lack of disk space, or else this member's leader
    /// priority, which is 0 while it is unfit to lead.
    fn fitness(&self, committed: Position) -> Bytes {
        let lack_of_space = self.peers.disk_spaces().to_wire();
        if !lack_of_space.is_empty() {
            return lack_of_space;
        }
        let backlog = committed.index.saturating_sub(self.applied.borrow().index);
        let is_fit = self.peers.leadership().is_fit_to_lead(backlog);
        Priorities::to_wire(if is_fit { self.peers.priorities().own() } else { 0 })
    }

    fn out_of_range(&self, acknowledged: Position) -> String {
        format!(
            "tocommit({}) is out of range [lastIndex({})]: the raft log has lost entries that this member had \
             acknowledged, as if its disk had been replaced by an old copy",
            acknowledged.index,
            self.log.last().index
        )
    }

    /// Fails this member if `entry`, which is in the log of the leader with `vote`, shows that the two have committed
    /// different entries. Openraft takes any entry below its commit index for its own.
    fn check_divergence(&self, vote: &Vote, entry: Position) -> Result<(), Status> {
        let (gate, applied) = (self.peers.gate(), *self.applied.borrow());
        let (term, only_voter_since) = self.leader.servers.with(|metrics| {
            let membership = &metrics.membership_config;
            let since = Position::of(*membership.log_id());
            let is_only_voter = since <= applied && membership.voter_ids().eq([metrics.id]);
            (
                metrics.vote.leader_id.term,
                (is_only_voter && metrics.vote != *vote).then_some(since.term),
            )
        });
        // A leader has all entries that were committed in earlier terms.
        let is_replaced = vote.leader_id.term >= term
            && entry.term > applied.term
            && entry.index <= applied.index;
        // No other member can be elected, and append entries, without the only voter.
        let is_bypassed = only_voter_since.is_some_and(|since| vote.leader_id.term > since)
            && entry.index > self.log.last().index
            && gate.status() == MemberStatus::Active;
        if !is_replaced && !is_bypassed {
            return Ok(());
        }
        Err(gate.report_damage(format!(
            "this member has applied entry {applied}, which does not fit entry {entry} of the leader {}: one of \
             them has run on an old copy of its data",
MemberId(vote.leader_id.voted_for))))
    }

    async fn append_request(&self, request: AppendEntriesRequest) -> Result<AppendResult, Status> {
        // The leader is alive now, however long this member's disk takes. A leader of an earlier term is outdated.
        let sender = request.vote.leader_id;
        if sender.term >= self.leader.servers.with(|metrics| metrics.vote.leader_id.term) {
            self.peers.record_heartbeat(sender.voted_for, sender.term);
        }
        self.raft.append_entries(request).await.map_err(stopped)
    }

    /// Installs a snapshot, and returns this member's vote.
    pub(crate) async fn install(&self, vote: Vote, snapshot: Snapshot) -> Result<Vote, Status> {
        let last = snapshot.meta.last_log_id;
        self.check_divergence(&vote, Position::of(last))?;
        let is_in_log = self.leader.metrics.with(|metrics| last <= metrics.local_committed);
        tokio::select! {
            response = self.raft.install_full_snapshot(vote, snapshot) => Ok(response.map_err(stopped)?.vote),
            // If the log has the snapshot's entries already, openraft only waits for their sync.
            // Limit that wait, since the leader cannot purge its log meanwhile.
            () = tokio::time::sleep(self.timing.disk_timeout()), if is_in_log => {
                Err(Status::resource_exhausted("the member's disk hangs"))
            }
        }
    }

    async fn transfer(&self, message: &Message) -> Result<Message, Status> {
        let request = codec::transfer_from_wire(message);
        let is_unfit =
            *request.to_node_id() == self.member.0 && !self.peers.gate().status().may_campaign();
        let reject =
            is_unfit || self.raft.handle_transfer_leader(request).await.map_err(stopped)?.is_err();
        let kind = MessageType::MsgTimeoutNow.into();
        Ok(Message { r#type: kind, reject, ..Message::default() })
    }

    async fn read_index(&self) -> Message {
        let kind = MessageType::MsgReadIndexResp.into();
        match confirm_leader(&self.raft, &self.peers).await {
            Some(Position { index, .. }) => Message { r#type: kind, index, ..Message::default() },
            None => Message { r#type: kind, reject: true, ..Message::default() },
        }
    }

    async fn propose(&self, message: Message) -> Result<Message, Status> {
        // The bytes are counted but not limited here, since the forwarding member limits them.
        let bytes = message.entries.iter().map(|entry| entry.data.len()).sum();
        let _memory = self.peers.budget().charge(Pool::Replication, bytes);
        let mut proposals = Vec::new();
        for entry in message.entries {
            let batch = ProposalBatch::decode(entry.data)
                .map_err(|error| Status::invalid_argument(error.to_string()))?;
            proposals.extend(batch.proposals);
        }
        let (sender, result) = oneshot::channel();
        let batch = ForwardedBatch { proposals, term: message.term, result: sender };
        let queued = self.channels.forwards.send(batch).await;
        queued.map_err(|_| Status::unavailable("the member is stopping"))?;
        Ok(result.await.unwrap_or(ForwardResult::Unknown).to_wire())
    }
}

fn append_request(message: Message) -> Result<AppendEntriesRequest, Status> {
    codec::append_from_wire(message).map_err(|error| Status::invalid_argument(error.to_string()))
}

fn stopped(error: impl std::fmt::Display) -> Status {
    Status::unavailable(error.to_string())
}
