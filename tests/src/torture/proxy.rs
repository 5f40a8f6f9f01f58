//! Forwards the calls of clients to one member, faithfully or with a planted defect.

use std::time::Duration;

use bytes::Bytes;
use etcd_proto::etcdserverpb as pb;
use etcd_proto::v3lockpb::LockRequest;
use etcd_proto::v3lockpb::lock_client::LockClient;
use futures_util::stream::{self, BoxStream, Stream, StreamExt as _};
use pb::kv_client::KvClient;
use pb::lease_client::LeaseClient;
use pb::watch_client::WatchClient;
use tonic::Status;
use tonic::transport::{Channel, Endpoint};

use super::defect::Defect;

/// A defect of "some" calls hits one in this many.
const RARITY: u32 = 10;

/// A connection to one member. Cheap to clone.
#[derive(Clone)]
pub(super) struct Proxy {
    pub(super) member: usize,
    /// For calls that no defect changes.
    pub(super) channel: Channel,
    defect: Option<Defect>,
}

impl Proxy {
    pub(super) fn new(member: usize, url: &str, defect: Option<Defect>) -> Proxy {
        let endpoint = Endpoint::from_shared(url.to_owned()).expect("a URL");
        let channel = endpoint.connect_timeout(Duration::from_secs(1)).connect_lazy();
        Proxy { member, channel, defect }
    }

    pub(super) fn kv(&self) -> KvClient<Channel> {
        KvClient::new(self.channel.clone())
    }

    pub(super) async fn put(&self, request: pb::PutRequest) -> Result<pb::PutResponse, Status> {
        match sometimes(self.defect) {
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
        let responses = LeaseClient::new(self.channel.clone()).lease_keep_alive(requests).await?;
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
        let responses = WatchClient::new(self.channel.clone()).watch(requests).await?.into_inner();
        let defect = self.defect;
        let deliver = move |response: pb::WatchResponse| {
            let progress = pb::WatchResponse { header: response.header, ..Default::default() };
            stream::iter(match sometimes(defect).filter(|_| !response.events.is_empty()) {
                Some(Defect::SkippedEvent) => Vec::new(),
                Some(Defect::DuplicateEvent) => vec![response.clone(), response],
                Some(Defect::EarlyProgress) => vec![progress, response],
                _ => vec![response],
            })
        };
        Ok(tokio_stream::StreamExt::map_while(responses, Result::ok).flat_map(deliver).boxed())
    }
}

fn sometimes(defect: Option<Defect>) -> Option<Defect> {
    defect.filter(|_| rand::random_ratio(1, RARITY))
}
