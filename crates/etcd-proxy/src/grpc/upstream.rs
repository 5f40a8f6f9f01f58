//! Calls of the proxy to the members.

pub(crate) mod connector;
mod pool;
mod fence;
mod cut_off;

use std::sync::{Arc, Weak};
use std::time::Duration;

use crate::config::GrpcProxyFlags;
use bytes::Bytes;
use etcd_grpc::status_compat::convert_stream_status;
use etcd_proto::etcdserverpb::MemberListRequest;
use etcd_proto::grpc_framing::with_prefix;
use etcd_transport::SharedConnection;
use futures_util::future::join_all;
use futures_util::stream::FuturesUnordered;
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use http::Request;
use http_body_util::{BodyExt as _, Full};
use tokio::time::{Instant, sleep, timeout, timeout_at};
use tonic::body::Body;
use tonic::{Code, Status, Streaming};

use crate::grpc::caller::Caller;
use crate::grpc::codec::{BytesCodec, Messages, encode};
use crate::grpc::methods;
use crate::grpc::upstream::connector::Connector;
use crate::grpc::upstream::cut_off::{CHECK_INTERVAL, CutOff, Leader};
use crate::grpc::upstream::fence::Fence;
use crate::grpc::upstream::pool::Pool;

/// The limit of sent messages if its flag is zero or negative, as in etcd's client.
const FALLBACK_SEND_BYTES: usize = 2 << 20;
/// Caps both limits, and is that of received messages if its flag is zero or negative.
const MAX_MESSAGE_BYTES: usize = i32::MAX as usize;

/// How long a snapshot waits for a member that has a quorum. That outlasts an election.
const QUORUM_TIMEOUT: Duration = Duration::from_secs(5);

/// The services whose calls have no effect if a fence refuses them.
const FENCED_SERVICES: [&str; 2] = ["/etcdserverpb.KV/", "/etcdserverpb.Lease/"];
const ALARM: &str = "/etcdserverpb.Maintenance/Alarm";
const NO_LEADER: &str = "etcdserver: no leader";
/// The trailer that says how long a client should wait after a rate limit has refused it.
const RETRY_PUSHBACK: &str = "grpc-retry-pushback-ms";

/// The cluster behind the proxy.
pub(crate) struct Upstream {
    pub(crate) connector: Arc<Connector>,
    /// For calls whose responses the proxy reads at once.
    pub(crate) pool: Pool,
    /// For watches, which could otherwise take all streams that a member allows on a connection.
    watch_pool: Pool,
    /// For lease renewals, which must not queue behind calls that wait for a lock.
    pub(crate) renewal_pool: Pool,
    /// For responses that are read as fast as a client reads them. Stalled clients can use up the
    /// flow-control window of these connections only.
    streaming_pool: Pool,
    pub(crate) max_send_bytes: usize,
    max_recv_bytes: usize,
    fence: Fence,
    cut_off: CutOff,
}

impl Upstream {
    pub(crate) fn new(connector: Connector, flags: &GrpcProxyFlags) -> Upstream {
        let connector = Arc::new(connector);
        let limit = |bytes: i64, fallback: usize| match usize::try_from(bytes) {
            Ok(bytes @ 1..) => bytes.min(MAX_MESSAGE_BYTES),
            _ => fallback,
        };
        Upstream {
            pool: Pool::new(connector.clone()),
            watch_pool: Pool::new(connector.clone()),
            renewal_pool: Pool::new(connector.clone()),
            streaming_pool: Pool::new(connector.clone()),
            connector,
            fence: Fence::default(),
            cut_off: CutOff::default(),
            max_send_bytes: limit(flags.max_send_bytes, FALLBACK_SEND_BYTES),
            max_recv_bytes: limit(flags.max_recv_bytes, MAX_MESSAGE_BYTES),
        }
    }

    pub(crate) fn set_urls(&self, urls: &[String]) {
        for pool in self.pools() {
            pool.set_urls(urls);
        }
    }

    /// The connections for a new watch, in the order in which it should try them; at least one.
    pub(crate) async fn watch_connections(&self) -> Result<Vec<Arc<SharedConnection>>, Status> {
        let mut connections = self.watch_pool.connections().await?;
        connections.sort_by_key(|connection| self.cut_off.contains(connection));
        Ok(connections)
    }

    /// Completes once the member of such a connection has lost the leader that other members have.
    pub(crate) fn cut_off(
        &self,
        connection: &Arc<SharedConnection>,
    ) -> impl Future<Output = ()> + use<> {
        self.cut_off.wait(connection.clone())
    }

    /// Looks for members that are [cut off](Upstream::cut_off), for as long as the proxy exists.
    pub(crate) async fn check_leaders(upstream: Weak<Upstream>) {
        while let Some(upstream) = upstream.upgrade() {
            let connections = upstream.watch_pool.connected();
            let mut answers = Vec::new();
            if connections.len() > 1 {
                answers = join_all(connections.iter().map(|it| upstream.leader_at(it))).await;
            }
            upstream.cut_off.record(connections.into_iter().zip(answers).collect());
            sleep(CHECK_INTERVAL).await;
        }
    }

    /// The health check needs no user, and no rate counts it.
    async fn leader_at(&self, connection: &SharedConnection) -> Leader {
        let mut caller = Caller::default();
        caller.requires_leader = true;
        let Ok(request) = self.request(&caller, methods::HEALTH_CHECK, &[]) else {
            return Leader::NoAnswer;
        };
        match timeout(CHECK_INTERVAL, self.unary(connection, request)).await {
            Ok(Ok(_)) => Leader::Known,
            Ok(Err(status)) if status.message() == NO_LEADER => Leader::Lost,
            _ => Leader::NoAnswer,
        }
    }

    /// Makes a unary call. It is never repeated if it may have taken effect.
    pub(crate) async fn call(
        &self,
        caller: &Caller,
        path: &str,
        message: &[u8],
    ) -> Result<Bytes, Status> {
        let send = || async {
            let request = self.request(caller, path, message)?;
            self.unary(&self.pool.connections().await?[0], request).await
        };
        match FENCED_SERVICES.iter().any(|service| path.starts_with(service)) {
            true => self.fence.pass(send, || self.alarms(caller)).await,
            false => send().await,
        }
    }

    /// Lists the alarms, or none if the caller may not; `None` while no member is available.
    async fn alarms(&self, caller: &Caller) -> Option<Bytes> {
        self.pools().into_iter().for_each(Pool::redial);
        self.pool.first_url()?;
        match self.read(caller, ALARM, &[]).await {
            Err(status) if is_unavailable(&status) || status.code() == Code::Unknown => None,
            listed => Some(listed.unwrap_or_default()),
        }
    }

    fn pools(&self) -> [&Pool; 4] {
        [&self.pool, &self.watch_pool, &self.renewal_pool, &self.streaming_pool]
    }

    /// Makes a unary call that changes nothing. While members are unavailable, it tries the next.
    pub(crate) async fn read(
        &self,
        caller: &Caller,
        path: &str,
        message: &[u8],
    ) -> Result<Bytes, Status> {
        let mut result = Err(ended_early());
        for connection in self.pool.connections().await? {
            result = self.unary(&connection, self.request(caller, path, message)?).await;
            if !result.as_ref().is_err_and(is_unavailable) {
                break;
            }
        }
        result
    }

    /// Makes a call whose responses go to one client.
    pub(crate) async fn stream(
        &self,
        caller: &Caller,
        path: &str,
        message: &[u8],
    ) -> Result<Messages, Status> {
        let request = self.request(caller, path, message)?;
        let connections = self.streaming_pool.connections().await?;
        // A member that is cut off still sends a snapshot, and the client cannot tell which member has sent it.
        let current = match path == methods::SNAPSHOT && connections.len() > 1 {
            true => self.first_with_quorum(caller, &connections).await,
            false => None,
        };
        self.open(current.unwrap_or(&connections[0]), request).await
    }

    /// The first member that answers a linearizable read.
    async fn first_with_quorum<'c>(
        &self,
        caller: &Caller,
        connections: &'c [Arc<SharedConnection>],
    ) -> Option<&'c Arc<SharedConnection>> {
        let probe = encode(&MemberListRequest { linearizable: true });
        let mut probes = FuturesUnordered::new();
        for connection in connections {
            let request = self.request(caller, methods::MEMBER_LIST, &probe).ok()?;
            probes.push(async move { (connection, self.unary(connection, request).await) });
        }
        let deadline = Instant::now() + QUORUM_TIMEOUT;
        while let Some((connection, answer)) = timeout_at(deadline, probes.next()).await.ok()? {
            if answer.is_ok() {
                return Some(connection);
            }
        }
        None
    }

    /// Starts a call at one member. Dropping the responses cancels it. A broken connection is
    /// reported as `Unavailable`.
    pub(crate) async fn open(
        &self,
        connection: &SharedConnection,
        request: Request<Body>,
    ) -> Result<Messages, Status> {
        let (head, body) = connection.send(request).await.map_err(broken)?.into_parts();
        match Status::from_header_map(&head.headers) {
            Some(status) if status.code() == Code::Ok => Ok(stream::empty().boxed()),
            Some(status) => {
                let mut passed = Status::new(status.code(), status.message());
                if let Some(pushback) = status.metadata().get(RETRY_PUSHBACK) {
                    passed.metadata_mut().insert(RETRY_PUSHBACK, pushback.clone());
                }
                Err(passed)
            }
            None => {
                let (body, limit) = (body.map_err(broken), Some(self.max_recv_bytes));
                let responses = Streaming::new_response(BytesCodec, body, head.status, None, limit);
                Ok(responses.map_err(convert_stream_status).boxed())
            }
        }
    }

    /// Makes a unary call at one member.
    pub(crate) async fn unary(
        &self,
        connection: &SharedConnection,
        request: Request<Body>,
    ) -> Result<Bytes, Status> {
        let mut responses = self.open(connection, request).await?;
        let response = responses.try_next().await?.ok_or_else(ended_early)?;
        // The status follows the message.
        responses.try_next().await?;
        Ok(response)
    }

    /// The request of a unary call. Fails if the message is too large.
    pub(crate) fn request(
        &self,
        caller: &Caller,
        path: &str,
        message: &[u8],
    ) -> Result<Request<Body>, Status> {
        let (bytes, limit) = (message.len(), self.max_send_bytes);
        if bytes > limit {
            let text = format!("trying to send message larger than max ({bytes} vs. {limit})");
            return Err(Status::resource_exhausted(text));
        }
        Ok(caller.request(path, Body::new(Full::new(with_prefix(message)))))
    }
}

/// Whether another member may succeed. An etcd that stops cancels its calls.
pub(crate) fn is_unavailable(status: &Status) -> bool {
    matches!(status.code(), Code::Unavailable | Code::Cancelled)
        || status.message() == "etcdserver: rpc not supported for learner"
}

/// The status of a call that a member ended without the expected response.
pub(crate) fn ended_early() -> Status {
    Status::unavailable("grpc-proxy: the member ended the call")
}

fn broken(error: impl std::fmt::Display) -> Status {
    Status::unavailable(format!("grpc-proxy: {error}"))
}
