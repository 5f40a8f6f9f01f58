//! What this member receives from the others: the service for their messages.

pub(crate) mod channels;
pub(crate) mod message_handler;
pub(crate) mod verification;
mod incoming_stream;
mod kept_state;

use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::http::StatusCode;
use axum::http::request::Parts;
use axum::middleware::{Next, from_fn};
use etcd_membership::{ClusterId, MemberId};
use etcd_peer_protocol::{MAX_MESSAGE_BYTES, MessageStream, ReverseCalls, UPGRADE};
use etcd_proto::raftpb::peer_server::{Peer, PeerServer};
use etcd_proto::raftpb::snapshots_server::{Snapshots, SnapshotsServer};
use etcd_proto::raftpb::{Message, MessageBatch, TransferMessage};
use etcd_storage::Storage;
use etcd_transport::Connection;
use futures_util::Stream;
use futures_util::future::FutureExt as _;
use openraft::storage::Snapshot;
use parking_lot::RwLock;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, watch};
use tonic::metadata::MetadataMap;
use tonic::service::Routes;
use tonic::{Code, Extensions, Request, Response, Status, Streaming};

use crate::inbound::incoming_stream::IncomingStream;
use crate::inbound::message_handler::MessageHandler;
use crate::inbound::verification::Verifier;
use crate::peers::gate::Remote;
use crate::peers::peer_stream::codec;
use crate::peers::peer_stream::connection_driver::RequestHandler;
use crate::peers::peer_stream::route::{calling_member, cluster_mismatch, header};
use crate::peers::snapshot::SnapshotFiles;
use crate::peers::snapshot::transfer::{self, Duplex, SnapshotReceiver};
use crate::types::openraft_types::SnapshotMeta;
use crate::{Applied, DiskSpace, Identity, Metrics, Position};

/// The limit of a message of a snapshot transfer. The largest lists the files, with about 100 bytes for each.
const MAX_OFFER_BYTES: usize = 16 << 20;
/// The most snapshots that are received at once. Only the leader's is wanted, but earlier attempts may not have ended.
pub(crate) const MAX_INCOMING_SNAPSHOTS: usize = 4;

/// The service. Cheap to clone.
#[derive(Clone)]
pub(crate) struct PeerService {
    /// `None` when the member has stopped. Connections may outlive it.
    shared: Arc<RwLock<Option<Arc<Shared>>>>,
}

/// The state that all streams share.
pub(crate) struct Shared {
    pub(crate) cluster: ClusterId,
    pub(crate) handler: Arc<MessageHandler>,
    pub(crate) verifier: Verifier,
    pub(crate) storage: Storage,
    pub(crate) snapshots: SnapshotReceiver,
    pub(crate) snapshot_permits: Arc<Semaphore>,
    pub(crate) applied: watch::Receiver<Position>,
    pub(crate) reverse: ReverseCalls,
    pub(crate) keep_alive_interval: Duration,
    pub(crate) metrics: Arc<Metrics>,
}

impl PeerService {
    pub(crate) fn new(shared: Shared) -> PeerService {
        PeerService { shared: Arc::new(RwLock::new(Some(Arc::new(shared)))) }
    }

    /// The service with the limits of messages between members.
    pub(crate) fn routes(&self) -> Routes {
        let server = PeerServer::new(self.clone())
            .max_decoding_message_size(MAX_MESSAGE_BYTES)
            .max_encoding_message_size(MAX_MESSAGE_BYTES);
        let snapshots =
            SnapshotsServer::new(self.clone()).max_decoding_message_size(MAX_OFFER_BYTES);
        Routes::new(server).add_service(snapshots)
    }

    /// The route of the framed protocol. A refused member tries gRPC next, where the reason is logged and returned.
    pub(crate) fn upgrade_route(&self) -> Router {
        let service = self.clone();
        let route = UPGRADE.route(move |headers, connection| {
            let (shared, metadata) = (service.shared().ok()?, MetadataMap::from_headers(headers));
            if !is_probe(&metadata) {
                let (from, serving) = (shared.pass_gate(&metadata).ok()?, shared.clone());
                let accepts_requests = accepts_requests(&metadata);
                shared.handler.tasks.spawn_connection(async move {
                    if let Some(stream) = connection.await.map(MessageStream::framed) {
                        serving.serve(from, accepts_requests, stream).await;
                    }
                });
            }
            Some(shared.stream_metadata(sender(&metadata)).into_headers())
        });
        let service = self.clone();
        route.route_layer(from_fn(move |request: axum::extract::Request, next: Next| {
            let shared = service.shared();
            async move {
                let (parts, body) = request.into_parts();
                match shared {
                    Ok(shared) if shared.may_upgrade(&parts).await => {
                        Ok(next.run(axum::extract::Request::from_parts(parts, body)).await)
                    }
                    _ => Err(StatusCode::PRECONDITION_FAILED),
                }
            }
        }))
    }

    /// Handles requests that other members send on streams of this one.
    pub(crate) fn request_handler(&self) -> RequestHandler {
        let service = self.clone();
        Arc::new(move |request| {
            let shared = service.shared();
            async move {
                let handler = &shared.ok()?.handler;
                let from = Remote::dialed(MemberId(request.from));
                handler.peers.gate().check_incoming(&from).ok()?;
                // The leader sends the entries again when its call has timed out.
                if handler.lacks_space_for(std::slice::from_ref(&request)) {
                    return None;
                }
                handler.respond(request).await.ok()
            }
            .boxed()
        })
    }

    /// Serves calls through a tunnel with these services. They are dropped with the rest when the member stops.
    pub(crate) fn serve_tunnels(&self, services: Routes) {
        if let Ok(shared) = self.shared() {
            shared.handler.services.get_or_init(|| services);
        }
    }

    /// Refuses streams from now on.
    pub(crate) fn close(&self) {
        self.shared.write().take();
    }

    fn shared(&self) -> Result<Arc<Shared>, Status> {
        let shared = self.shared.read().clone();
        shared.ok_or_else(|| Status::unavailable("the member is stopping"))
    }
}

impl Shared {
    /// Handles the messages of a stream until it ends.
    fn serve(
        &self,
        from: Remote,
        accepts_requests: bool,
        stream: MessageStream,
    ) -> impl Future<Output = ()> + Send + use<> {
        let reverse = accepts_requests.then(|| self.reverse.register(from.id.0));
        IncomingStream::new(self.handler.clone(), from, self.metrics.peer(from.id), stream, reverse)
            .run(self.keep_alive_interval)
    }

    /// The metadata with which a stream is accepted.
    fn stream_metadata(&self, peer: MemberId) -> MetadataMap {
        let mut metadata = MetadataMap::new();
        metadata.insert(header::KEEP_ALIVE, (self.keep_alive_interval.as_millis() as u64).into());
        self.handler.peers.gate().handshake(peer).write(&mut metadata);
        metadata
    }

    /// Whether a request is addressed to this member, and is a probe or comes from a verified
    /// process. Unlike [`Shared::admit`], it does not pass the handshake to the gate.
    async fn may_upgrade(&self, request: &Parts) -> bool {
        let own = Identity { member: self.handler.member, cluster: self.cluster };
        let Some(from) = calling_member(&request.headers, own) else { return false };
        self.handler.peers.gate().record_dialed(from);
        let metadata = MetadataMap::from_headers(request.headers.clone());
        is_probe(&metadata) || self.verify(&metadata, request.extensions.get()).await.is_ok()
    }

    /// Verifies the sender of a stream that has passed [`Shared::check_address`], and passes its
    /// handshake to the gate. `connection` is for the log.
    async fn admit(
        &self,
        metadata: &MetadataMap,
        connection: Option<&Connection>,
    ) -> Result<Remote, Status> {
        let from = sender(metadata);
        let admitted =
            self.verify(metadata, connection).await.and_then(|()| self.pass_gate(metadata));
        admitted.inspect_err(|status| match status.code() {
            Code::FailedPrecondition if !self.handler.peers.gate().is_too_old(from) => {
                tracing::warn!(remote_peer_id = %from, "{}", status.message())
            }
            Code::PermissionDenied => tracing::warn!(
                local_member_id = %self.handler.member, removed_member_id = %from,
                "rejected Raft message from removed member"
            ),
            _ => {}
        })
    }

    /// Refuses members that are too old or removed, and copies.
    async fn verify(&self, metadata: &MetadataMap, via: Option<&Connection>) -> Result<(), Status> {
        let gate = self.handler.peers.gate();
        let from = sender(metadata);
        let handshake = gate.read_handshake(from, metadata)?;
        gate.check_removed(&Remote::new(from, &handshake))?;
        let claim = (from, handshake.incarnation);
        let address = via.map_or("", Connection::address);
        self.verifier.verify(claim, handshake.is_refused_as_copy, address).await
    }

    fn pass_gate(&self, metadata: &MetadataMap) -> Result<Remote, Status> {
        let gate = self.handler.peers.gate();
        let from = sender(metadata);
        let remote = gate.accept_handshake(from, gate.read_handshake(from, metadata)?)?;
        gate.check_incoming(&remote).map(|()| remote)
    }

    /// Refuses streams of other clusters, and those for other members.
    fn check_address(&self, metadata: &MetadataMap) -> Result<(), Status> {
        let text = |name| {
            let value = metadata.get(name).and_then(|value| value.to_str().ok());
            value.unwrap_or_default().to_owned()
        };
        let (from, version) = (text(header::FROM), text(header::VERSION));
        let cluster = text(header::CLUSTER);
        if cluster != self.cluster.to_string() {
            tracing::warn!(
                remote_peer_id = %from,
                remote_peer_cluster_id = %cluster,
                local_member_cluster_id = %self.cluster,
                remote_peer_server_version = %version,
                "request cluster ID mismatch"
            );
            return Err(cluster_mismatch(self.cluster));
        }
        let to = text(header::TO);
        if to != self.handler.member.to_string() {
            tracing::warn!(
                remote_peer_id = %from, wanted = %to, local_member_id = %self.handler.member,
                "request meant for another member"
            );
            let message = format!("member ID mismatch: this is {}, not {to}", self.handler.member);
            return Err(Status::failed_precondition(message));
        }
        self.handler.peers.gate().record_dialed(sender(metadata));
        Ok(())
    }

    /// Refuses a snapshot while the disk is full or hangs, or too many arrive. That spares its sender the checkpoint.
    fn admit_snapshot(&self) -> Result<OwnedSemaphorePermit, Status> {
        let MessageHandler { peers, log, .. } = &*self.handler;
        if peers.disk_spaces().own() == DiskSpace::Full {
            return Err(Status::resource_exhausted("the member's disk is full"));
        }
        if log.writing_for() > peers.timing().disk_timeout() {
            return Err(Status::resource_exhausted("the member's disk hangs"));
        }
        let permit = self.snapshot_permits.clone().try_acquire_owned();
        permit.map_err(|_| Status::resource_exhausted("the member receives too many snapshots"))
    }

    /// Receives a snapshot and installs it. Returns the response for its sender.
    async fn install_snapshot(
        &self,
        from: Remote,
        is_confirmed: bool,
        receiving: impl Future<Output = Result<(Message, Applied, SnapshotFiles), Status>>,
    ) -> Result<Message, Status> {
        let sender = from.id;
        tracing::info!(
            local_member_id = %self.handler.member, remote_snapshot_sender_id = %sender,
            "receiving database snapshot"
        );
        let peer = self.metrics.peer(sender);
        let received = peer.snapshots_received.count(receiving).await;
        let (header, applied, files) = received.inspect_err(|status| {
            let error = status.message();
            tracing::warn!(peer = %sender, error, "failed to receive database snapshot");
        })?;
        tracing::info!(
            local_member_id = %self.handler.member, remote_snapshot_sender_id = %sender,
            incoming_snapshot_index = applied.position.index, "received and saved database snapshot"
        );
        let meta = SnapshotMeta {
            last_log_id: applied.position.log_id(),
            last_membership: applied.membership.to_stored(),
        };
        let snapshot = Snapshot { meta, snapshot: files };
        let vote = codec::vote(&header);
        let record = from.record.expect("an admitted stream has a handshake");
        self.handler.peers.gate().follow(record.history)?;
        kept_state::keep_if_in_doubt(&self.handler, &self.storage, applied.position, is_confirmed)
            .await?;
        Ok(codec::snapshot_response_to_wire(&self.handler.install(vote, snapshot).await?))
    }
}

/// The member that opened a stream.
fn sender(metadata: &MetadataMap) -> MemberId {
    let from = metadata.get(header::FROM).and_then(|from| from.to_str().ok());
    MemberId(from.and_then(|from| u64::from_str_radix(from, 16).ok()).unwrap_or_default())
}

/// Whether the member that opened a stream accepts requests on it.
fn accepts_requests(metadata: &MetadataMap) -> bool {
    metadata.contains_key(header::REVERSE)
}

/// Whether a stream was opened only for the handshake of its response.
fn is_probe(metadata: &MetadataMap) -> bool {
    metadata.contains_key(header::PROBE)
}

/// Whether the voters have confirmed the state of the member that opened a stream.
fn is_confirmed<T>(request: &Request<T>) -> bool {
    request.metadata().contains_key(header::CONFIRMED)
}

#[tonic::async_trait]
impl Peer for PeerService {
    type MessagesStream = Pin<Box<dyn Stream<Item = Result<MessageBatch, Status>> + Send>>;

    async fn messages(
        &self,
        request: Request<Streaming<MessageBatch>>,
    ) -> Result<Response<Self::MessagesStream>, Status> {
        let shared = self.shared()?;
        shared.check_address(request.metadata())?;
        if is_probe(request.metadata()) {
            let metadata = shared.stream_metadata(sender(request.metadata()));
            let body = Box::pin(futures_util::stream::empty());
            return Ok(Response::from_parts(metadata, body, Extensions::new()));
        }
        let from = shared.admit(request.metadata(), request.extensions().get()).await?;
        let accepts_requests = accepts_requests(request.metadata());
        let (stream, body) = MessageStream::accept(request.into_inner());
        shared.handler.tasks.spawn_connection(shared.serve(from, accepts_requests, stream));
        Ok(Response::from_parts(shared.stream_metadata(from.id), Box::pin(body), Extensions::new()))
    }
}

#[tonic::async_trait]
impl Snapshots for PeerService {
    type TransferStream = Pin<Box<dyn Stream<Item = Result<TransferMessage, Status>> + Send>>;

    async fn transfer(
        &self,
        request: Request<Streaming<TransferMessage>>,
    ) -> Result<Response<Self::TransferStream>, Status> {
        let shared = self.shared()?;
        shared.check_address(request.metadata())?;
        let sender = shared.admit(request.metadata(), request.extensions().get()).await?;
        let is_confirmed = is_confirmed(&request);
        let permit = shared.admit_snapshot()?;
        let (sent, responses) = transfer::outgoing();
        let duplex = Duplex::new(sent, request.into_inner());
        // A complete snapshot is installed even if the connection breaks.
        shared.handler.tasks.clone().spawn_connection(async move {
            let mut attempt = shared.snapshots.attempt(duplex);
            let response = shared.install_snapshot(sender, is_confirmed, attempt.receive()).await;
            drop(permit);
            let mut applied = shared.applied.clone();
            let applied = |index| async move {
                // An error means that the member has stopped.
                let _ = applied.wait_for(|applied| applied.index >= index).await;
            };
            attempt.finish(response, applied).await;
        });
        Ok(Response::new(Box::pin(responses)))
    }
}
