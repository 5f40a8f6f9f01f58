//! Openraft's calls to other members.

use std::future::Future;
use std::pin::pin;
use std::sync::{Arc, Weak};

use etcd_leadership::{Response, ResponseKind};
use etcd_membership::MemberId;
use etcd_peer_protocol::{CallError, Connect};
use etcd_proto::raftpb::{Message, MessageType};
use etcd_storage::Storage;
use futures_util::{Stream, StreamExt, stream};
use openraft::base::{BoxFuture, BoxStream};
use openraft::errors::{NetworkError, RPCError, ReplicationClosed, StreamingError, Unreachable};
use openraft::network::{Backoff, RPCOption};
use openraft::raft::{
    AppendEntriesRequest, SnapshotResponse, TransferLeaderRequest, VoteRequest, VoteResponse,
};
use openraft::raft::{AppendError, TransferLeaderError, TransferLeaderResponse};
use openraft::{RaftNetworkFactory, RaftNetworkV2};
use tokio::time::Instant;

use super::{AbortOnDrop, Peers, Purpose};
use crate::peers::outbound::acknowledged_log::AcknowledgedLog;
use crate::peers::outbound::append_stream::{AppendStream, SentAppend};
use crate::peers::outbound::heartbeats::Heartbeats;
use crate::peers::peer_stream::backoff::{pause_after, snapshot_pause};
use crate::peers::peer_stream::codec;
use crate::peers::peer_stream::connection::PeerConnection;
use crate::peers::peer_stream::route::Route;
use crate::peers::snapshot::transfer;
use crate::peers::snapshot::{Snapshot, SnapshotFiles};
use crate::runtime::tasks::TaskGuard;
use crate::types::openraft_types::{AppendResult, Node, TypeConfig, Vote};
use crate::{Agreement, PeerMetrics, Position};

/// Makes a [`Network`] for each other member.
pub(crate) struct NetworkFactory {
    pub(crate) peers: Peers,
    pub(crate) storage: Storage,
}

impl RaftNetworkFactory<TypeConfig> for NetworkFactory {
    type Network = Network;

    async fn new_client(&mut self, target: u64, node: &Node) -> Network {
        self.network(target, node, Purpose::Append)
    }

    async fn new_heartbeat_client(&mut self, target: u64, node: &Node) -> Network {
        self.network(target, node, Purpose::Control)
    }
}

impl NetworkFactory {
    fn network(&self, target: u64, node: &Node, purpose: Purpose) -> Network {
        let urls = self.peers.shared.known.lock().urls(target, &node.peer_urls);
        let control = self.peers.connection(target, &node.peer_urls, Purpose::Control);
        Network {
            entries: self.peers.connection(target, &node.peer_urls, purpose),
            heartbeats: Heartbeats::new(target, control.clone(), self.peers.clone()),
            control,
            kind: match purpose {
                Purpose::Control => MessageType::MsgHeartbeat,
                Purpose::Append | Purpose::Propose | Purpose::Change => MessageType::MsgApp,
            },
            route: self.peers.route(target, urls),
            connect: self.peers.shared.connector.grpc.clone(),
            storage: self.storage.clone(),
            first_failed_snapshot: None,
            is_snapshot_allowed: false,
            peers: self.peers.clone(),
            acknowledged: self.peers.acknowledged(target),
            peer: self.peers.shared.metrics.peer(MemberId(target)),
            _guard: self.peers.shared.tasks.guard(),
        }
    }
}

/// Carries openraft's messages to one member.
pub(crate) struct Network {
    entries: PeerConnection,
    control: PeerConnection,
    kind: MessageType,
    route: Route,
    connect: Connect,
    storage: Storage,
    heartbeats: Heartbeats,
    /// The end of the first of the snapshots that have failed in a row.
    first_failed_snapshot: Option<Instant>,
    /// Whether a snapshot that was held back may be sent now, so that the next one needs no check.
    is_snapshot_allowed: bool,
    peers: Peers,
    acknowledged: AcknowledgedLog,
    peer: Arc<PeerMetrics>,
    _guard: TaskGuard,
}

impl Network {
    async fn heartbeat(
        &mut self,
        request: AppendEntriesRequest<TypeConfig>,
    ) -> Result<AppendResult, RPCError<TypeConfig>> {
        let acknowledged = self.acknowledged.last();
        let sent = SentAppend { vote: request.vote, at: Instant::now(), acknowledged };
        let message = codec::append_to_wire(MessageType::MsgHeartbeat, &request);
        let response =
            self.heartbeats.send(Message { context: self.peers.gate().lead(), ..message });
        let response = response.await.map_err(rpc_error)?;
        self.append_result(sent, &response)
    }

    /// Notes what the response to an append or a heartbeat says, and converts it for openraft.
    fn append_result(
        &self,
        sent: SentAppend,
        response: &Message,
    ) -> Result<AppendResult, RPCError<TypeConfig>> {
        let member = self.route.to;
        let is_reverted = response.context == codec::REVERTED;
        if self.kind == MessageType::MsgHeartbeat && !is_reverted {
            let round_trip = sent.at.elapsed();
            self.peer.round_trips.record_duration(round_trip);
            *self.peers.shared.round_trip.lock() = round_trip;
            self.peers.disk_spaces().record(member.0, &response.context);
            self.peers.priorities().record(member.0, &response.context);
        }
        let result = codec::append_result_from_wire(response);
        // Only an old copy of a member's data can have another leader of this term. Openraft would stop sending to that
        // member for the rest of the term, even after it has rejoined.
        if let Err(AppendError::HigherVote(vote)) = &result
            && vote.leader_id.term <= sent.vote.leader_id.term
        {
            let reason = "the member knows another leader of this term".to_owned();
            return Err(rpc_error(CallError::NotSent(reason)));
        }
        if is_reverted {
            self.acknowledged.revert(&result, sent.acknowledged);
        }
        let checked = self.acknowledged.check(member, &sent.vote, sent.acknowledged, result);
        if matches!(checked, Ok(Ok(last)) if Position::of(last).term == sent.vote.leader_id.term) {
            self.peers.gate().record_follower(member);
        }
        if matches!(checked, Ok(Ok(_) | Err(AppendError::Conflict { .. }))) {
            let kind = match self.kind {
                MessageType::MsgHeartbeat => ResponseKind::Heartbeat { applied: response.commit },
                _ => ResponseKind::Append,
            };
            let term = sent.vote.leader_id.term;
            self.peers.record_response(Response { follower: member.0, term, sent: sent.at, kind });
        }
        checked.map_err(|error| RPCError::Unreachable(Unreachable::from_string(error.to_string())))
    }

    /// Openraft counts a late response while it is valid, so the call outlasts the time that openraft suggests.
    async fn call(&mut self, message: Message) -> Result<Message, RPCError<TypeConfig>> {
        let response = self.control.call(message);
        let response = tokio::time::timeout(self.peers.timing().max_wait(), response).await;
        let late = || RPCError::Network(NetworkError::from_string("no answer in time"));
        response.map_err(|_| late())?.map_err(rpc_error)
    }
}

/// Compares this member's state before it is sent, since `member` may be the voter that outvotes it. Returns whether
/// it may replace that member's.
async fn check_state(peers: &Peers, member: MemberId) -> Result<bool, StreamingError<TypeConfig>> {
    let Some(comparisons) = peers.gate().comparisons() else { return Ok(true) };
    if comparisons.fresh(peers.timing()).await == Agreement::Outvoted {
        let reason = "the majority has other data";
        return Err(StreamingError::Unreachable(Unreachable::from_string(reason)));
    }
    Ok(comparisons.may_replace(member.0).await)
}

/// Completes when this member's state may replace that of `member`.
async fn hold_back(peers: &Peers, member: MemberId) {
    let Some(comparisons) = peers.gate().comparisons() else { return };
    tracing::error!(
        peer = %member,
        "a member needs a snapshot, but may have the better data; it gets none unless the quorum needs it: run \
         `etcdctl doctor`, and choose the data that are wanted"
    );
    loop {
        comparisons.wanted.notify_one();
        tokio::time::sleep(peers.timing().comparison_interval()).await;
        let is_outvoted = comparisons.latest().agreement == Agreement::Outvoted;
        if !is_outvoted && comparisons.may_replace(member.0).await {
            return;
        }
    }
}

fn rpc_error(error: CallError) -> RPCError<TypeConfig> {
    match error {
        CallError::Refused(reason) | CallError::NotSent(reason) => {
            RPCError::Unreachable(Unreachable::from_string(reason))
        }
        CallError::Lost(reason) => RPCError::Network(NetworkError::from_string(reason)),
    }
}

impl RaftNetworkV2<TypeConfig> for Network {
    type SnapshotData = SnapshotFiles;

    async fn append_entries(
        &mut self,
        rpc: AppendEntriesRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<AppendResult, RPCError<TypeConfig>> {
        let mut responses = self.stream_append(stream::iter([rpc]), option).await?;
        responses.next().await.expect("the first request of a stream gets a response")
    }

    fn stream_append<'s, S>(
        &'s mut self,
        input: S,
        _option: RPCOption,
    ) -> BoxFuture<
        's,
        Result<BoxStream<'s, Result<AppendResult, RPCError<TypeConfig>>>, RPCError<TypeConfig>>,
    >
    where
        S: Stream<Item = AppendEntriesRequest<TypeConfig>> + Send + Unpin + 'static,
    {
        if self.kind == MessageType::MsgHeartbeat {
            let responses = stream::unfold((self, input), |(network, mut input)| async move {
                let response = network.heartbeat(input.next().await?).await;
                Some((response, (network, input)))
            });
            return Box::pin(async move { Ok(responses.boxed()) });
        }
        let (history, budget) = (self.peers.gate().lead(), self.peers.budget().clone());
        let mut appends = AppendStream::new(
            input,
            history,
            self.entries.clone(),
            self.acknowledged.clone(),
            budget,
        );
        let abort = AbortOnDrop(appends.abort_handle());
        self.peers.shared.known.lock().appends.insert(self.route.to.0, abort);
        let responses = appends.map(move |response| {
            let (sent, response) = response.map_err(rpc_error)?;
            self.append_result(sent, &response)
        });
        let responses: BoxStream<'s, _> = Box::pin(responses);
        Box::pin(async move { Ok(responses) })
    }

    async fn vote(
        &mut self,
        rpc: VoteRequest<TypeConfig>,
        _option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        // The campaign may have begun just before the status changed.
        if !self.peers.gate().status().may_campaign() {
            return Err(rpc_error(CallError::NotSent("this member may not campaign".to_owned())));
        }
        let message = codec::vote_request_to_wire(MessageType::MsgVote, &rpc);
        let pending = Arc::new(());
        self.peers.shared.known.lock().votes.insert(self.route.to.0, Arc::downgrade(&pending));
        let response = self.call(message).await?;
        let response = codec::vote_response_from_wire(&response);
        if response.last_log_id > rpc.last_log_id {
            self.peers.leadership().saw_longer_log();
        }
        Ok(response)
    }

    async fn pre_vote(
        &mut self,
        rpc: VoteRequest<TypeConfig>,
        _option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        // Send no pre-vote while a vote request is pending. A slow member would grant both at once,
        // and the pre-vote could start a new election just after the vote has won this one.
        let vote =
            self.peers.shared.known.lock().votes.get(&self.route.to.0).and_then(Weak::upgrade);
        if vote.is_some() {
            return Err(rpc_error(CallError::NotSent("its vote is pending".to_owned())));
        }
        let message = codec::vote_request_to_wire(MessageType::MsgPreVote, &rpc);
        let response = self.call(message).await?;
        Ok(codec::vote_response_from_wire(&response))
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot,
        cancel: impl Future<Output = ReplicationClosed> + Send + 'static,
        _option: RPCOption,
    ) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
        let is_allowed = std::mem::take(&mut self.is_snapshot_allowed);
        if !self.control.is_connected() {
            if self.control.connected_since().is_some() {
                tracing::warn!(peer = %self.route.to, "a member needs a snapshot, but cannot be dialed at its peer URLs");
            }
            // A member may be down for days. It gets no snapshot, and no log is kept for it, until a heartbeat
            // reaches it. Then openraft asks for a new snapshot.
            drop(snapshot);
            self.first_failed_snapshot = None;
            return tokio::select! {
                closed = cancel => Err(StreamingError::Closed(closed)),
                () = self.control.connected() => {
                    let reason = "the member was disconnected until now";
                    Err(StreamingError::Unreachable(Unreachable::from_string(reason)))
                }
            };
        }
        let mut cancel = pin!(cancel);
        let is_allowed = is_allowed
            || tokio::select! {
                closed = &mut cancel => return Err(StreamingError::Closed(closed)),
                checked = check_state(&self.peers, self.route.to) => checked?,
            };
        if !is_allowed {
            // The snapshot would pin the log for as long as the dispute lasts. Openraft asks for a
            // new one afterwards.
            drop(snapshot);
            tokio::select! {
                closed = cancel => return Err(StreamingError::Closed(closed)),
                () = hold_back(&self.peers, self.route.to) => self.is_snapshot_allowed = true,
            }
            let reason = "the snapshot was held back until now";
            return Err(StreamingError::Unreachable(Unreachable::from_string(reason)));
        }
        let started = Instant::now();
        let tasks = &self.peers.shared.tasks;
        let sending = transfer::send(&self.storage, &vote, &self.route, &self.connect, tasks);
        let sending = self.peer.snapshots_sent.count(sending);
        let sent = async {
            let error = match sending.await {
                Ok(response) => {
                    if let SnapshotFiles::Deferred(pin) = snapshot.snapshot {
                        pin.installed_by(self.route.to.0);
                    }
                    return Ok(SnapshotResponse::new(codec::vote(&response)));
                }
                Err(error) => error,
            };
            tracing::warn!(peer = %self.route.to, %error, "failed to send database snapshot");
            // Unpins the log entries after it: the next snapshot ends at a later entry.
            drop(snapshot);
            let failing_for = self.first_failed_snapshot.get_or_insert_with(Instant::now).elapsed();
            let pause = snapshot_pause(started.elapsed(), error.max_backoff(), failing_for);
            tokio::time::sleep(pause).await;
            Err(StreamingError::Unreachable(Unreachable::from_string(error.to_string())))
        };
        tokio::select! {
            closed = cancel => Err(StreamingError::Closed(closed)),
            sent = sent => sent,
        }
    }

    /// Retries replication with the same pauses as the attempts to connect.
    fn backoff(&self) -> Option<Backoff> {
        let control = self.control.clone();
        Some(Backoff::new(std::iter::repeat_with(move || pause_after(control.disconnected_for()))))
    }

    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<TypeConfig>,
        _option: RPCOption,
    ) -> Result<TransferLeaderResponse<TypeConfig>, RPCError<TypeConfig>> {
        let message = codec::transfer_to_wire(&request);
        let response = self.call(message).await?;
        if !response.reject {
            return Ok(Ok(()));
        }
        Ok(Err(TransferLeaderError::VoteChanged {
            expected: *request.from_leader(),
            actual: codec::vote(&response),
        }))
    }
}
