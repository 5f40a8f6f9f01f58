//! Objects like the pods of Kubernetes, and loads on them.

use std::net::SocketAddr;
use std::ops::Range;

use anyhow::Result;
use bytes::Bytes;
use futures_util::{StreamExt, TryStreamExt, stream};
use rand::rngs::SmallRng;
use rand::{Rng, RngExt, SeedableRng};
use tonic::Status;

use crate::client::kv_requests::{self, Consistency};
use crate::client::range_counter::ResponseKind;
use crate::client::tonic_connection::TonicConnection;
use crate::load::workloads::range;
use crate::load::{RequestContext, Workload};

const CONNECTIONS: usize = 8;
const CONCURRENT_PUTS: usize = 256;
/// A prime. Steps of this length visit all pods, scattered over the store.
const STRIDE: u64 = 1_000_000_007;

/// The text between the random parts of a pod.
const FIELDS: [&str; 6] = [
    r#""},{"apiVersion":"apps/v1","kind":"ReplicaSet","controller":true,"uid":""#,
    r#""},{"ready":true,"restartCount":0,"started":true,"containerID":"containerd://"#,
    r#""},{"imagePullPolicy":"IfNotPresent","name":"app","image":"team/app@sha256:"#,
    r#""},{"mountPath":"/var/run/secrets/serviceaccount","name":"kube-api-access-"#,
    r#""},{"manager":"kubelet","operation":"Update","fieldsType":"FieldsV1","k:uid":""#,
    r#""},{"valueFrom":{"secretKeyRef":{"optional":false,"key":"token"}},"name":""#,
];

/// A set of numbered pods.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Pods {
    pub(crate) count: u64,
    pub(crate) bytes: usize,
}

impl Pods {
    /// Makes the puts with these numbers. The first `count` puts create the pods, and later ones
    /// update pods all over the store.
    pub(crate) async fn put(self, addresses: &[SocketAddr], puts: Range<u64>) -> Result<()> {
        let connections = &TonicConnection::open_many(addresses, CONNECTIONS).await?;
        let put = |number: u64| async move {
            let pod = if number < self.count { number } else { number * STRIDE % self.count };
            let mut kv = kv_requests::kv(&connections[number as usize % connections.len()]);
            kv.put(kv_requests::put(key(pod), value(number, self.bytes).into())).await.map(drop)
        };
        Ok(stream::iter(puts).map(Ok).try_for_each_concurrent(CONCURRENT_PUTS, put).await?)
    }
}

/// Keys have 52 bytes, and their order is not that of the numbers.
pub(super) fn key(pod: u64) -> Bytes {
    let hash = pod.wrapping_mul(0x9e37_79b9_7f4a_7c15);
    let (namespace, owner) = (hash >> 54, (hash >> 30) & 0xff_ffff);
    format!("/registry/pods/tenant-{namespace:04}/workload-{owner:06x}-{pod:09}").into()
}

/// Text with so many random digits that zstd shrinks it to about a quarter.
pub(super) fn value(seed: u64, bytes: usize) -> Vec<u8> {
    let mut random = SmallRng::seed_from_u64(seed);
    let mut value = Vec::with_capacity(bytes + 128);
    while value.len() < bytes {
        value.extend_from_slice(FIELDS[random.random_range(0..FIELDS.len())].as_bytes());
        for _ in 0..5 {
            value.extend(
                ((random.next_u64() & 0x0f0f_0f0f_0f0f_0f0f) + 0x6161_6161_6161_6161).to_le_bytes(),
            );
        }
    }
    value.truncate(bytes);
    value
}

/// Reads at random among the oldest `pods`.
#[derive(Clone)]
pub(crate) struct PodReads {
    pub(crate) pods: u64,
    /// The length of a page; `None` for gets.
    pub(crate) page: Option<i64>,
}

impl Workload for PodReads {
    async fn send(&self, context: RequestContext<'_>) -> Result<u64, Status> {
        let key = key(context.random.random_range(0..self.pods));
        let request = match self.page {
            Some(limit) => kv_requests::list(key, limit),
            None => kv_requests::get(&key, Consistency::Linearizable),
        };
        let pairs = range(context.connection, &request, ResponseKind::Unary).await?;
        if pairs.count > 0 { Ok(pairs.bytes) } else { Err(Status::not_found("no such pod")) }
    }
}
