//! The noisy tenant. Each of its clients calls again as soon as it has an answer, also after a refusal.

use std::net::SocketAddr;

use anyhow::Result;
use etcd_proto::etcdserverpb::kv_client::KvClient;
use etcd_proto::etcdserverpb::lease_client::LeaseClient;
use etcd_proto::etcdserverpb::watch_client::WatchClient;
use etcd_proto::etcdserverpb::watch_request::RequestUnion;
use etcd_proto::etcdserverpb::{
    LeaseGrantRequest, PutRequest, RangeRequest, WatchCreateRequest, WatchRequest,
};
use futures_util::{StreamExt as _, stream};
use tonic::Status;

use crate::client::admin_client::AdminClient;
use crate::client::login;
use crate::client::tonic_connection::TonicConnection;

const CLIENTS_PER_MEMBER: u64 = 16;
const LARGE_VALUE_BYTES: usize = 100_000;
/// A list has so many values of this size.
const LISTED: (usize, usize) = (200, 10_000);
/// A stream asks for so many watchers, and then makes way for a new one.
const WATCHERS_PER_STREAM: usize = 1000;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Noise {
    Puts,
    Rewrites,
    Lists,
    Watchers,
    Leases,
}

/// Stores the keys that [`Noise::Lists`] reads.
pub(super) async fn fill(admin: &AdminClient) -> Result<()> {
    for number in 0..LISTED.0 {
        admin.put(&format!("noisy/{number}"), &"v".repeat(LISTED.1)).await?;
    }
    Ok(())
}

impl Noise {
    /// Starts the clients of one member. They end with their runtime.
    pub(super) async fn start(self, address: SocketAddr) -> Result<()> {
        let connection = login::connect_as(address, "noisy").await?;
        // A load that the member refuses from the start would measure nothing.
        self.call(connection.clone(), 0).await?;
        for client in 0..CLIENTS_PER_MEMBER {
            let connection = connection.clone();
            tokio::spawn(async move {
                for number in (client..).step_by(CLIENTS_PER_MEMBER as usize) {
                    if self.call(connection.clone(), number).await.is_err() {
                        tokio::task::yield_now().await;
                    }
                }
            });
        }
        Ok(())
    }

    async fn call(self, connection: TonicConnection, number: u64) -> Result<(), Status> {
        let (origin, key) = (connection.origin(), format!("noisy/{number}").into());
        let mut kv = KvClient::with_origin(connection.clone(), origin.clone());
        let put =
            |key, bytes| PutRequest { key, value: vec![b'v'; bytes].into(), ..Default::default() };
        match self {
            Noise::Puts => kv.put(put(key, 256)).await.map(drop),
            Noise::Rewrites => kv.put(put("noisy/state".into(), LARGE_VALUE_BYTES)).await.map(drop),
            Noise::Lists => {
                let (key, range_end) = ("noisy/".into(), "noisy0".into());
                kv.range(RangeRequest { key, range_end, ..Default::default() }).await.map(drop)
            }
            Noise::Leases => {
                let grant = LeaseGrantRequest { ttl: 60, id: 0 };
                LeaseClient::with_origin(connection, origin).lease_grant(grant).await.map(drop)
            }
            Noise::Watchers => {
                let create =
                    RequestUnion::CreateRequest(WatchCreateRequest { key, ..Default::default() });
                let requests = stream::repeat(WatchRequest { request_union: Some(create) });
                let requests = requests.take(WATCHERS_PER_STREAM).chain(stream::pending());
                let responses =
                    WatchClient::with_origin(connection, origin).watch(requests).await?;
                responses.into_inner().take(WATCHERS_PER_STREAM).count().await;
                Ok(())
            }
        }
    }
}
