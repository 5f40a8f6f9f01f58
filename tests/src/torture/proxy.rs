//! Forwards the calls of clients to one member, faithfully or with a planted defect.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use bytes::Bytes;
use etcd_proto::etcdserverpb as pb;
use etcd_proto::v3lockpb::LockRequest;
use etcd_proto::v3lockpb::lock_client::LockClient;
use futures_util::stream::{self, BoxStream, Stream, StreamExt as _};
use pb::kv_client::KvClient;
use pb::lease_client::LeaseClient;
use pb::watch_client::WatchClient;
use rand::RngExt;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom as _;
use tokio::sync::oneshot;
use tokio::time::timeout;
use tonic::transport::Endpoint;
use tonic::{Response, Status};

use super::defect::Defect;
use super::violation::Violation;
use crate::client::LoginChannel;
use crate::{Login, Member};

/// A defect of "some" calls hits one in this many.
const RARITY: u32 = 10;
/// Clients of all members outwait elections, so that they get the responses of deposed leaders.
pub(super) const LONG_TIMEOUT: Duration = Duration::from_secs(4);
const MEAN_STAY_CALLS: u32 = 50;
/// What a member may send on a stream before its client reads.
const NARROW_WINDOW_BYTES: u32 = 16 << 10;

/// A connection to one member. Cheap to clone.
#[derive(Clone)]
pub(super) struct Proxy {
    pub(super) member: usize,
    /// For calls that no defect changes.
    pub(super) channel: LoginChannel,
    defect: Option<Defect>,
    /// The calls and responses that a defect of "some" could have hit.
    chances: Arc<AtomicU32>,
}

impl Proxy {
    /// Connects to the member with this index, as the user of its own clients.
    pub(super) fn new(index: usize, member: &Member, defect: Option<Defect>) -> Proxy {
        let channel = endpoint(member).connect_lazy();
        let channel = LoginChannel { channel, login: member.login.clone() };
        Proxy { member: index, channel, defect, chances: Arc::default() }
    }

    /// Like [`Proxy::new`], but the member soon has to wait for a client that does not read.
    pub(super) fn narrow(index: usize, member: &Member) -> Proxy {
        let channel = endpoint(member).initial_stream_window_size(NARROW_WINDOW_BYTES);
        let channel = LoginChannel { channel: channel.connect_lazy(), login: member.login.clone() };
        Proxy { member: index, channel, defect: None, chances: Arc::default() }
    }

    /// The same connection for another user.
    pub(super) fn as_user(&self, name: &str, password: &str) -> Proxy {
        let mut proxy = self.clone();
        proxy.channel.login = Login::as_user(name, password);
        proxy
    }

    /// Names the member in the evidence against its response.
    pub(super) fn blame(&self, checked: Result<(), Violation>) -> Result<(), Violation> {
        checked.map_err(|Violation { property, evidence }| {
            property.violated(format!("at m{}, {evidence}", self.member + 1))
        })
    }

    pub(super) fn kv(&self) -> KvClient<LoginChannel> {
        KvClient::new(self.channel.clone()).max_decoding_message_size(usize::MAX)
    }

    pub(super) fn leases(&self) -> LeaseClient<LoginChannel> {
        LeaseClient::new(self.channel.clone())
    }

    pub(super) async fn put(&self, request: pb::PutRequest) -> Result<pb::PutResponse, Status> {
        match sometimes(self.defect, &self.chances) {
            Some(Defect::LostWrite) => {
                let get = pb::RangeRequest { key: request.key, ..Default::default() };
                let header = self.range(get).await?.header;
                return Ok(pb::PutResponse { header, prev_kv: None });
            }
            Some(Defect::DuplicateWrite) => drop(self.kv().put(request.clone()).await),
            _ => {}
        }
        Ok(self.kv().put(request).await?.into_inner())
    }

    pub(super) async fn range(
        &self,
        mut request: pb::RangeRequest,
    ) -> Result<pb::RangeResponse, Status> {
        request.serializable |= self.defect == Some(Defect::StaleRead);
        Ok(self.kv().range(request).await?.into_inner())
    }

    pub(super) async fn txn(&self, mut request: pb::TxnRequest) -> Result<pb::TxnResponse, Status> {
        if self.defect == Some(Defect::IgnoredCompare) {
            request.compare.clear();
        }
        Ok(self.kv().txn(request).await?.into_inner())
    }

    /// Returns whether the lease still exists.
    pub(super) async fn renew(&self, id: i64) -> Result<bool, Status> {
        if self.defect == Some(Defect::EarlyExpiry) {
            return Ok(true);
        }
        let requests = stream::iter([pb::LeaseKeepAliveRequest { id }]);
        let responses = self.leases().lease_keep_alive(requests).await?;
        let response = responses.into_inner().message().await?;
        Ok(response.ok_or_else(|| Status::aborted("no response"))?.ttl > 0)
    }

    /// Returns the key of the holder.
    pub(super) async fn lock(&self, name: &'static str, lease: i64) -> Result<Bytes, Status> {
        if self.defect == Some(Defect::SharedLock) {
            let key = Bytes::from(format!("{name}/{lease:x}"));
            self.put(pb::PutRequest { key: key.clone(), lease, ..Default::default() }).await?;
            return Ok(key);
        }
        let request = LockRequest { name: name.into(), lease };
        Ok(LockClient::new(self.channel.clone()).lock(request).await?.into_inner().key)
    }

    /// The responses end at the first error.
    pub(super) async fn watch(
        &self,
        requests: impl Stream<Item = pb::WatchRequest> + Send + 'static,
    ) -> Result<BoxStream<'static, pb::WatchResponse>, Status> {
        // A call goes on as long as it has requests, so they end when the responses are dropped.
        let (is_read, is_dropped) = oneshot::channel::<()>();
        let mut client =
            WatchClient::new(self.channel.clone()).max_decoding_message_size(usize::MAX);
        let responses = client.watch(requests.take_until(is_dropped)).await?.into_inner();
        let defect = self.defect;
        let chances = Arc::clone(&self.chances);
        let deliver = move |response: pb::WatchResponse| {
            let _is_read = &is_read;
            let progress = pb::WatchResponse { header: response.header, ..Default::default() };
            stream::iter(
                match sometimes(defect.filter(|_| !response.events.is_empty()), &chances) {
                    Some(Defect::SkippedEvent) => Vec::new(),
                    Some(Defect::DuplicateEvent) => vec![response.clone(), response],
                    Some(Defect::EarlyProgress) => vec![progress, response],
                    _ => vec![response],
                },
            )
        };
        Ok(tokio_stream::StreamExt::map_while(responses, Result::ok).flat_map(deliver).boxed())
    }
}

/// Keeps a client with its member for a while, unless a call has failed. If it drew one for each request, it would spend
/// most of a fault waiting for the faulty member.
pub(super) fn next_member<'m>(
    current: &'m Proxy,
    members: &'m [Proxy],
    last_call: &Result<(), Status>,
    random: &mut StdRng,
) -> &'m Proxy {
    let stays = last_call.is_ok() && !random.random_ratio(1, MEAN_STAY_CALLS);
    if stays { current } else { members.choose(random).expect("a member") }
}

/// The response to a unary call, unless it takes longer than [`LONG_TIMEOUT`].
pub(super) async fn answer<T>(
    call: impl Future<Output = Result<Response<T>, Status>>,
) -> Result<T, Status> {
    let response = timeout(LONG_TIMEOUT, call).await;
    Ok(response.map_err(|_| Status::deadline_exceeded("no response"))??.into_inner())
}

fn endpoint(member: &Member) -> Endpoint {
    let endpoint = Endpoint::from_shared(member.client_url.clone()).expect("a URL");
    endpoint.connect_timeout(Duration::from_secs(1))
}

fn sometimes(defect: Option<Defect>, chances: &AtomicU32) -> Option<Defect> {
    defect.filter(|_| chances.fetch_add(1, Ordering::Relaxed) % RARITY == RARITY - 1)
}
