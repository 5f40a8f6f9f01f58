//! Openraft's calls to other members, and the connections that carry them.

use std::collections::{BTreeMap, HashMap};
use std::future::Future;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use etcd_budget::Budget;
use etcd_figures::Stopwatch;
use etcd_membership::{ClusterId, MemberId};
use etcd_proto::raftpb::{Message, MessageType};
use etcd_storage::Storage;
use futures_util::stream::AbortHandle;
use futures_util::{Stream, StreamExt};
use openraft::base::{BoxFuture, BoxStream};
use openraft::errors::{NetworkError, RPCError, ReplicationClosed, StreamingError, Unreachable};
use openraft::network::{Backoff, RPCOption};
use openraft::raft::{
    AppendEntriesRequest, AppendEntriesResponse, SnapshotResponse, TransferLeaderRequest,
    VoteRequest, VoteResponse,
};
use openraft::raft::{StreamAppendError, TransferLeaderError, TransferLeaderResponse};
use openraft::{RaftNetworkFactory, RaftNetworkV2};
use parking_lot::Mutex;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use crate::acknowledged_log::AcknowledgedLog;
use crate::append_stream::{AppendStream, SentAppend};
use crate::backoff::{pause_after, snapshot_pause};
use crate::codec;
use crate::confirmations::Confirmations;
use crate::connection_driver::{ConnectionOptions, RequestHandler};
use crate::disk_space::DiskSpaces;
use crate::message_stream::Connector;
use crate::openraft_types::{Node, StreamAppendResult, TypeConfig, Vote};
use crate::peer_call::CallError;
use crate::peer_connection::PeerConnection;
use crate::peer_route::{Connect, PeerUrls, Route};
use crate::reverse_calls::ReverseCalls;
use crate::snapshot::{Snapshot, SnapshotFiles};
use crate::snapshot_transfer;
use crate::tasks::{TaskGuard, Tasks};
use crate::timing::Timing;
use crate::{Metrics, PeerMetrics};

/// What a connection is for. Each purpose has its own, so a large append never delays a heartbeat.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) enum Purpose {
    /// Entries.
    Append,
    /// Heartbeats, votes and read indexes: small and urgent.
    Control,
    /// Proposals on their way to the leader.
    Propose,
    /// Changes of the members on their way to the leader. They may take long.
    Change,
}

/// So many election timeouts a request may wait for the other member's disk before its connection is closed, if that
/// member sends no keep-alives.
const DISK_TIMEOUTS: u32 = 5;
/// So many heartbeat intervals a stream of another member may be silent and still be used for calls to that member.
const REVERSE_IDLE_INTERVALS: u32 = 3;

/// How long a change of the members may wait for a quorum before its connection is closed.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(60);

/// The connections to all other members. Cheap to clone.
#[derive(Clone)]
pub(crate) struct Peers {
    shared: Arc<Shared>,
}

struct Shared {
    cluster: ClusterId,
    member: MemberId,
    version: &'static str,
    connector: Connector,
    confirmations: Confirmations,
    election_timeout: Duration,
    heartbeat_interval: Duration,
    metrics: Arc<Metrics>,
    tasks: Tasks,
    budget: Budget,
    disk_spaces: DiskSpaces,
    reverse: ReverseCalls,
    /// Handles requests of other members on streams of this one. Set when this member has started.
    handler: Arc<OnceLock<RequestHandler>>,
    known: Mutex<KnownPeers>,
    /// The round trip of the latest heartbeat to any member.
    round_trip: Mutex<Duration>,
    pre_votes: AtomicU64,
    has_seen_longer_log: AtomicBool,
    /// Cancelled when another member reports that this one was removed from the cluster.
    removed: CancellationToken,
}

/// The other members that this one has had to do with.
#[derive(Default)]
struct KnownPeers {
    urls: HashMap<u64, PeerUrls>,
    connections: HashMap<(u64, Purpose), PeerConnection>,
    acknowledged: HashMap<u64, AcknowledgedLog>,
    /// The latest stream of entries to each.
    appends: HashMap<u64, AbortHandle>,
}

impl Peers {
    pub(crate) fn new(
        (cluster, member): (ClusterId, MemberId),
        version: &'static str,
        connector: Connector,
        timing: Timing,
        metrics: Arc<Metrics>,
        tasks: Tasks,
        budget: Budget,
    ) -> Peers {
        let Timing { heartbeat_interval, election_timeout, .. } = timing;
        let shared = Shared {
            cluster,
            member,
            version,
            connector,
            confirmations: Confirmations::default(),
            election_timeout,
            heartbeat_interval,
            metrics,
            tasks,
            budget,
            disk_spaces: DiskSpaces::default(),
            reverse: ReverseCalls::new(heartbeat_interval * REVERSE_IDLE_INTERVALS),
            handler: Arc::default(),
            known: Mutex::default(),
            round_trip: Mutex::default(),
            pre_votes: AtomicU64::new(0),
            has_seen_longer_log: AtomicBool::default(),
            removed: CancellationToken::new(),
        };
        Peers { shared: Arc::new(shared) }
    }

    pub(crate) fn budget(&self) -> &Budget {
        &self.shared.budget
    }

    /// The connection to a member. `urls` are used for a member that is not known yet; those of others are kept by
    /// [`Peers::set_members`].
    pub(crate) fn connection(
        &self,
        member: u64,
        urls: &[String],
        purpose: Purpose,
    ) -> PeerConnection {
        let shared = &self.shared;
        let mut known = shared.known.lock();
        if let Some(connection) = known.connections.get(&(member, purpose)) {
            return connection.clone();
        }
        let response_timeout = match purpose {
            Purpose::Control => shared.election_timeout,
            Purpose::Append | Purpose::Propose => self.disk_timeout(),
            Purpose::Change => CHANGE_TIMEOUT,
        };
        // Entries would get out of order if they changed streams at each short interruption. And a leader closes its
        // own stream to a member that it removes, before that member has the response.
        let reverse_after = match purpose {
            Purpose::Append | Purpose::Change => shared.election_timeout,
            Purpose::Control | Purpose::Propose => Duration::ZERO,
        };
        // A leader would close the stream at a ping of a member that has just removed itself.
        let may_ping = purpose != Purpose::Change;
        let options = ConnectionOptions {
            route: self.route(member, known.urls(member, urls)),
            connector: Connector {
                grpc: shared.connector.grpc.clone(),
                framed: shared.connector.framed.clone().filter(|_| may_ping),
            },
            response_timeout,
            keep_alive_timeout: shared.election_timeout,
            ping_interval: may_ping.then_some(shared.heartbeat_interval),
            reverse: shared.reverse.clone(),
            reverse_after,
            handler: (purpose == Purpose::Control).then(|| self.request_handler()),
            metrics: shared.metrics.peer(MemberId(member)),
        };
        let connection = PeerConnection::new(options, &shared.tasks);
        known.connections.insert((member, purpose), connection.clone());
        connection
    }

    /// Sets the members and their peer URLs. Connections use them from the next attempt to connect on; those to
    /// removed members are closed.
    pub(crate) fn set_members(&self, members: &BTreeMap<u64, Vec<String>>) {
        let mut known = self.shared.known.lock();
        known.urls.retain(|member, _| members.contains_key(member));
        known.connections.retain(|(member, _), _| members.contains_key(member));
        known.acknowledged.retain(|member, _| members.contains_key(member));
        known.appends.retain(|member, _| members.contains_key(member));
        for (member, urls) in members {
            known.urls(*member, urls).set(urls);
        }
    }

    /// Sends a message to each of these members that is not connected. Only then does this member find out whether it
    /// can be reached.
    pub(crate) fn ping(&self, members: &BTreeMap<u64, Vec<String>>) {
        let now = Instant::now();
        let others = members.iter().filter(|(member, _)| **member != self.shared.member.0);
        for (member, urls) in others {
            if !self.is_connected_since(*member, now) {
                let connection = self.connection(*member, urls, Purpose::Control);
                // Only the connection matters, not the response.
                drop(connection.ping());
            }
        }
    }

    /// Cancelled when another member reports that this one was removed from the cluster.
    pub(crate) fn removed(&self) -> &CancellationToken {
        &self.shared.removed
    }

    /// The entries that a member has acknowledged to this one.
    pub(crate) fn acknowledged(&self, member: u64) -> AcknowledgedLog {
        self.shared.known.lock().acknowledged.entry(member).or_default().clone()
    }

    /// Fails the appends that wait for a member. Openraft then starts anew, with a snapshot if it must.
    pub(crate) fn abort_appends(&self, member: u64) {
        self.shared.known.lock().appends.get(&member).inspect(|appends| appends.abort());
    }

    /// How long a healthy member may take to write entries.
    pub(crate) fn disk_timeout(&self) -> Duration {
        self.shared.election_timeout * DISK_TIMEOUTS
    }

    pub(crate) fn confirmations(&self) -> &Confirmations {
        &self.shared.confirmations
    }

    /// The streams of other members on which this one may call them.
    pub(crate) fn reverse(&self) -> &ReverseCalls {
        &self.shared.reverse
    }

    /// Sets the handler of requests that other members send on streams of this one. Must be called once.
    pub(crate) fn set_request_handler(&self, handler: RequestHandler) {
        let is_first = self.shared.handler.set(handler).is_ok();
        debug_assert!(is_first, "a member starts once");
    }

    /// Passes requests to the handler, once it is set.
    fn request_handler(&self) -> RequestHandler {
        let handler = self.shared.handler.clone();
        Arc::new(move |request| match handler.get() {
            Some(handler) => handler(request),
            None => Box::pin(std::future::ready(None)),
        })
    }

    /// The round trip of the latest heartbeat to any member.
    pub(crate) fn round_trip(&self) -> Duration {
        *self.shared.round_trip.lock()
    }

    /// The number of pre-votes that this member has asked for.
    pub(crate) fn pre_votes(&self) -> u64 {
        self.shared.pre_votes.load(Ordering::Relaxed)
    }

    pub(crate) fn cluster(&self) -> ClusterId {
        self.shared.cluster
    }

    /// Whether a member with a longer log has responded to a vote request since the last call.
    pub(crate) fn take_longer_log(&self) -> bool {
        self.shared.has_seen_longer_log.swap(false, Ordering::Relaxed)
    }

    /// The free disk space of the members.
    pub(crate) fn disk_spaces(&self) -> &DiskSpaces {
        &self.shared.disk_spaces
    }

    /// The metrics of the consensus.
    pub(crate) fn metrics(&self) -> &Metrics {
        &self.shared.metrics
    }

    /// Whether the connection for heartbeats and votes to this member has been up all the time since then.
    pub(crate) fn is_connected_since(&self, member: u64, moment: Instant) -> bool {
        let known = self.shared.known.lock();
        let connection = known.connections.get(&(member, Purpose::Control));
        connection.is_some_and(|connection| connection.is_connected_since(moment))
    }

    /// How long the connection for heartbeats to this member has been down.
    pub(crate) fn disconnected_for(&self, member: u64) -> Duration {
        let known = self.shared.known.lock();
        let connection = known.connections.get(&(member, Purpose::Control));
        connection.map_or(Duration::ZERO, PeerConnection::disconnected_for)
    }

    fn route(&self, member: u64, urls: PeerUrls) -> Route {
        Route {
            cluster: self.shared.cluster,
            from: self.shared.member,
            to: MemberId(member),
            urls,
            version: self.shared.version,
            removed: self.shared.removed.clone(),
        }
    }
}

impl KnownPeers {
    /// The peer URLs of a member; `urls` if it is not known yet.
    fn urls(&mut self, member: u64, urls: &[String]) -> PeerUrls {
        self.urls.entry(member).or_insert_with(|| PeerUrls::new(urls)).clone()
    }
}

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
        Network {
            entries: self.peers.connection(target, &node.peer_urls, purpose),
            control: self.peers.connection(target, &node.peer_urls, Purpose::Control),
            kind: match purpose {
                Purpose::Control => MessageType::MsgHeartbeat,
                Purpose::Append | Purpose::Propose | Purpose::Change => MessageType::MsgApp,
            },
            route: self.peers.route(target, urls),
            connect: self.peers.shared.connector.grpc.clone(),
            storage: self.storage.clone(),
            last_heartbeat: None,
            first_failed_snapshot: None,
            late_heartbeat: self.peers.shared.heartbeat_interval * 2,
            metrics: self.peers.shared.metrics.clone(),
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
    /// The time since the last heartbeat.
    last_heartbeat: Option<Stopwatch>,
    /// The end of the first of the snapshots that have failed in a row.
    first_failed_snapshot: Option<Instant>,
    /// A heartbeat is late if the previous one was sent longer ago than this.
    late_heartbeat: Duration,
    metrics: Arc<Metrics>,
    peers: Peers,
    acknowledged: AcknowledgedLog,
    peer: Arc<PeerMetrics>,
    _guard: TaskGuard,
}

impl Network {
    /// Counts late heartbeats.
    fn record_heartbeat(&mut self) {
        let last = self.last_heartbeat.replace(Stopwatch::start());
        if last.is_some_and(|last| last.elapsed() > self.late_heartbeat) {
            self.metrics.late_heartbeats.increment();
        }
    }

    /// Notes what the response to an append or a heartbeat says, and converts it for openraft.
    fn append_result(
        &self,
        sent: SentAppend,
        response: &Message,
    ) -> Result<StreamAppendResult, RPCError<TypeConfig>> {
        let member = self.route.to;
        if self.kind == MessageType::MsgHeartbeat {
            let round_trip = sent.at.elapsed();
            self.peer.round_trips.record_duration(round_trip);
            *self.peers.shared.round_trip.lock() = round_trip;
            self.peers.disk_spaces().record(member.0, &response.context);
        }
        let result = codec::append_result_from_wire(response);
        let checked = self.acknowledged.check(member, &sent.vote, sent.acknowledged, result);
        if matches!(checked, Ok(Ok(_) | Err(StreamAppendError::Conflict(_)))) {
            self.peers.confirmations().record(member.0, sent.vote.leader_id.term, sent.at);
        }
        checked.map_err(|error| RPCError::Unreachable(Unreachable::from_string(error.to_string())))
    }

    async fn call(
        &self,
        connection: &PeerConnection,
        message: Message,
        option: &RPCOption,
    ) -> Result<Message, RPCError<TypeConfig>> {
        let response = tokio::time::timeout(option.hard_ttl(), connection.call(message)).await;
        let late = || RPCError::Network(NetworkError::from_string("no answer in time"));
        response.map_err(|_| late())?.map_err(rpc_error)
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
    ) -> Result<AppendEntriesResponse<TypeConfig>, RPCError<TypeConfig>> {
        let message = codec::append_to_wire(self.kind, &rpc);
        let response = self.call(&self.entries, message, &option).await?;
        Ok(match codec::append_result_from_wire(&response) {
            Ok(_) => AppendEntriesResponse::Success,
            Err(StreamAppendError::Conflict(_)) => AppendEntriesResponse::Conflict,
            Err(StreamAppendError::HigherVote(vote)) => AppendEntriesResponse::HigherVote(vote),
        })
    }

    fn stream_append<'s, S>(
        &'s mut self,
        input: S,
        option: RPCOption,
    ) -> BoxFuture<
        's,
        Result<
            BoxStream<'s, Result<StreamAppendResult, RPCError<TypeConfig>>>,
            RPCError<TypeConfig>,
        >,
    >
    where
        S: Stream<Item = AppendEntriesRequest<TypeConfig>> + Send + Unpin + 'static,
    {
        // The connection has a timeout of its own.
        let _ = option;
        let (connection, budget) = (self.entries.clone(), self.peers.budget().clone());
        let mut appends =
            AppendStream::new(input, self.kind, connection, self.acknowledged.clone(), budget);
        if self.kind == MessageType::MsgHeartbeat {
            self.record_heartbeat();
        } else {
            self.peers.shared.known.lock().appends.insert(self.route.to.0, appends.abort_handle());
        }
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
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        let message = codec::vote_request_to_wire(MessageType::MsgVote, &rpc);
        let response = self.call(&self.control, message, &option).await?;
        let response = codec::vote_response_from_wire(&response);
        if response.last_log_id > rpc.last_log_id {
            self.peers.shared.has_seen_longer_log.store(true, Ordering::Relaxed);
        }
        Ok(response)
    }

    async fn pre_vote(
        &mut self,
        rpc: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        self.peers.shared.pre_votes.fetch_add(1, Ordering::Relaxed);
        let message = codec::vote_request_to_wire(MessageType::MsgPreVote, &rpc);
        let response = self.call(&self.control, message, &option).await?;
        Ok(codec::vote_response_from_wire(&response))
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot,
        cancel: impl Future<Output = ReplicationClosed> + Send + 'static,
        _option: RPCOption,
    ) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
        if !self.control.is_connected() {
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
        let started = Instant::now();
        let tasks = &self.peers.shared.tasks;
        let sending =
            snapshot_transfer::send(&self.storage, &vote, &self.route, &self.connect, tasks);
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

    /// As often as the connection is tried.
    fn backoff(&self) -> Option<Backoff> {
        let control = self.control.clone();
        Some(Backoff::new(std::iter::repeat_with(move || pause_after(control.disconnected_for()))))
    }

    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<TransferLeaderResponse<TypeConfig>, RPCError<TypeConfig>> {
        let message = codec::transfer_to_wire(&request);
        let response = self.call(&self.control, message, &option).await?;
        if !response.reject {
            return Ok(Ok(()));
        }
        Ok(Err(TransferLeaderError::VoteChanged {
            expected: *request.from_leader(),
            actual: codec::vote(&response),
        }))
    }
}
