//! The objects that a large Kubernetes cluster keeps: pods with their recent history, and events.

use std::net::SocketAddr;

use anyhow::Result;
use bytes::Bytes;
use etcd_proto::etcdserverpb::lease_client::LeaseClient;
use etcd_proto::etcdserverpb::request_op::Request;
use etcd_proto::etcdserverpb::{
    LeaseGrantRequest, PutRequest, RangeRequest, RequestOp, TxnRequest,
};
use futures_util::{StreamExt, TryStreamExt, stream};
use indicatif::ProgressBar;

use crate::client::kv_requests;
use crate::client::tonic_connection::TonicConnection;
use crate::load::pods;

const POD_BYTES: usize = 10_000;
/// The live version of a pod, and those that no compaction has removed yet.
const VERSIONS: u64 = 3;
const EVENT_BYTES: usize = 600;
const EVENTS_PER_POD: u64 = 10;
const EVENTS_PER_LEASE: u64 = 1000;
/// No event expires during a run.
const LEASE_SECONDS: i64 = 86_400;
const CONNECTIONS: usize = 8;
const CONCURRENT_REQUESTS: usize = 256;

/// A store of 36 KB and 11 keys for each pod.
#[derive(Debug, Clone, Copy)]
pub(crate) struct LargeStore {
    pub(crate) pods: u64,
}

impl LargeStore {
    /// The length of the longest key.
    pub(crate) const KEY_BYTES: u64 = 71;

    pub(crate) fn keys(self) -> u64 {
        self.pods + self.events()
    }

    pub(crate) fn events(self) -> u64 {
        self.pods * EVENTS_PER_POD
    }

    pub(crate) fn value_bytes(self) -> u64 {
        self.pods * VERSIONS * POD_BYTES as u64 + self.events() * EVENT_BYTES as u64
    }

    /// Writes all objects. Each txn has one version of a pod, and a few events.
    pub(crate) async fn fill(self, member: SocketAddr, progress: &ProgressBar) -> Result<()> {
        let connections = &TonicConnection::open_many(&[member], CONNECTIONS).await?;
        let connection = |number: u64| &connections[number as usize % CONNECTIONS];
        let grant = |id: u64| async move {
            let mut leases =
                LeaseClient::with_origin(connection(id).clone(), connection(id).origin());
            leases
                .lease_grant(LeaseGrantRequest { ttl: LEASE_SECONDS, id: id as i64 })
                .await
                .map(drop)
        };
        let leases = stream::iter(1..=self.events().div_ceil(EVENTS_PER_LEASE));
        leases.map(Ok).try_for_each_concurrent(CONCURRENT_REQUESTS, grant).await?;

        progress.set_length(self.pods * VERSIONS);
        progress.set_position(0);
        let write = |number: u64| async move {
            let written = kv_requests::kv(connection(number)).txn(self.txn(number)).await;
            written.map(|_| progress.inc(1))
        };
        let txns = stream::iter(0..self.pods * VERSIONS);
        Ok(txns.map(Ok).try_for_each_concurrent(CONCURRENT_REQUESTS, write).await?)
    }

    fn txn(self, number: u64) -> TxnRequest {
        let pod = pods::value(number, POD_BYTES);
        let pod = kv_requests::put(pods::key(number % self.pods), pod.into());
        let events = number * EVENTS_PER_POD / VERSIONS..(number + 1) * EVENTS_PER_POD / VERSIONS;
        let puts = std::iter::once(pod).chain(events.map(|event| self.event(event)));
        let success = puts.map(|put| RequestOp { request: Some(Request::RequestPut(put)) });
        TxnRequest { success: success.collect(), ..TxnRequest::default() }
    }

    fn event(self, number: u64) -> PutRequest {
        let pod = pods::key(number % self.pods);
        let pod = String::from_utf8_lossy(&pod).replacen("/pods/", "/events/", 1);
        let value = pods::value(!number, EVENT_BYTES);
        let lease = (1 + number / EVENTS_PER_LEASE) as i64;
        PutRequest {
            lease,
            ..kv_requests::put(format!("{pod}.{number:016x}").into(), value.into())
        }
    }

    /// How many of the objects a member has.
    pub(crate) async fn count(member: SocketAddr) -> Result<u64> {
        let request = RangeRequest {
            key: Bytes::from_static(b"/registry/"),
            range_end: Bytes::from_static(b"/registry0"),
            count_only: true,
            ..RangeRequest::default()
        };
        let response =
            kv_requests::kv(&TonicConnection::open(member).await?).range(request).await?;
        Ok(response.into_inner().count.try_into()?)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn the_txns_write_the_declared_keys_and_bytes() {
        let store = LargeStore { pods: 7 };
        let operations = (0..store.pods * VERSIONS).flat_map(|number| store.txn(number).success);
        let puts = Vec::from_iter(operations.filter_map(|operation| match operation.request? {
            Request::RequestPut(put) => Some(put),
            _ => None,
        }));
        let keys = BTreeSet::from_iter(puts.iter().map(|put| &put.key));
        assert_eq!(keys.len() as u64, store.keys());
        assert_eq!(keys.iter().map(|key| key.len() as u64).max(), Some(LargeStore::KEY_BYTES));
        assert_eq!(puts.iter().map(|put| put.value.len()).sum::<usize>(), 7 * 36_000);
        assert_eq!(store.value_bytes(), 7 * 36_000);
    }
}
