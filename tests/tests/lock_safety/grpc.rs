//! The gRPC implementation of [`Connection`].

use super::connection::{Connection, Failure, Ownership, Primitive, failure};
use bytes::Bytes;
use etcd_proto::etcdserverpb as pb;
use etcd_proto::v3electionpb::election_client::ElectionClient;
use etcd_proto::v3electionpb::{CampaignRequest, LeaderKey, ResignRequest};
use etcd_proto::v3lockpb::lock_client::LockClient;
use etcd_proto::v3lockpb::{LockRequest, UnlockRequest};
use pb::kv_client::KvClient;
use pb::lease_client::LeaseClient;
use std::time::Duration;
use tonic::transport::{Channel, Endpoint};
use tonic::{Code, Request, Status};

pub(crate) struct Grpc(Channel);

impl From<Status> for Failure {
    fn from(status: Status) -> Failure {
        match status.code() {
            Code::DeadlineExceeded | Code::Cancelled => Failure::Timeout,
            _ => failure(status.message()),
        }
    }
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

impl Connection for Grpc {
    fn connect_lazy(url: &str) -> Grpc {
        Grpc(Endpoint::from_shared(url.to_owned()).expect("a URL").connect_lazy())
    }

    async fn grant(&self, ttl_seconds: i64) -> Result<i64, Failure> {
        let request = pb::LeaseGrantRequest { id: 0, ttl: ttl_seconds };
        Ok(LeaseClient::new(self.0.clone()).lease_grant(request).await?.into_inner().id)
    }

    async fn renew(&self, lease: i64) -> Result<i64, Failure> {
        let request = tokio_stream::once(pb::LeaseKeepAliveRequest { id: lease });
        let responses = LeaseClient::new(self.0.clone()).lease_keep_alive(request).await?;
        let response = responses.into_inner().message().await?;
        Ok(response.ok_or_else(|| Failure::Other("no response".to_owned()))?.ttl)
    }

    async fn revoke(&self, lease: i64) -> Result<(), Failure> {
        let request = pb::LeaseRevokeRequest { id: lease };
        LeaseClient::new(self.0.clone()).lease_revoke(request).await?;
        Ok(())
    }

    async fn put(&self, key: &str, lease: i64) -> Result<i64, Failure> {
        let key = Bytes::copy_from_slice(key.as_bytes());
        let request = pb::PutRequest { key, lease, ..pb::PutRequest::default() };
        let response = KvClient::new(self.0.clone()).put(request).await?.into_inner();
        Ok(response.header.unwrap_or_default().revision)
    }

    async fn acquire(
        &self,
        primitive: Primitive,
        queue: &str,
        lease: i64,
        timeout: Duration,
    ) -> Result<Ownership, Failure> {
        let name = Bytes::copy_from_slice(queue.as_bytes());
        let (key, revision) = match primitive {
            Primitive::Lock => {
                let mut request = Request::new(LockRequest { name, lease });
                request.set_timeout(timeout);
                let response = LockClient::new(self.0.clone()).lock(request).await?.into_inner();
                (response.key, response.header.unwrap_or_default().revision)
            }
            Primitive::Election => {
                let request = CampaignRequest { name, lease, value: "rust".into() };
                let mut request = Request::new(request);
                request.set_timeout(timeout);
                let response = ElectionClient::new(self.0.clone()).campaign(request).await?;
                let leader = response.into_inner().leader.unwrap_or_default();
                (leader.key, leader.rev)
            }
        };
        Ok(Ownership { primitive, queue: queue.to_owned(), key: text(&key), lease, revision })
    }

    async fn release(&self, ownership: &Ownership) -> Result<(), Failure> {
        let key = Bytes::copy_from_slice(ownership.key.as_bytes());
        match ownership.primitive {
            Primitive::Lock => {
                LockClient::new(self.0.clone()).unlock(UnlockRequest { key }).await?;
            }
            Primitive::Election => {
                let name = Bytes::copy_from_slice(ownership.queue.as_bytes());
                let leader =
                    LeaderKey { name, key, rev: ownership.revision, lease: ownership.lease };
                let request = ResignRequest { leader: Some(leader) };
                ElectionClient::new(self.0.clone()).resign(request).await?;
            }
        }
        Ok(())
    }
}
