//! What the API servers of a Kubernetes cluster send to etcd at the peak, for a number of nodes.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicI64, AtomicU64};

use anyhow::{Context, Result};
use bytes::Bytes;
use clap::ValueEnum;
use etcd_proto::etcdserverpb::request_op::Request;
use etcd_proto::etcdserverpb::{
    DeleteRangeRequest, LeaseGrantRequest, TxnRequest, WatchCreateRequest,
};
use futures_util::{StreamExt, TryStreamExt, stream};
use tonic::Status;

use crate::client::grpc_messages::UnaryResponse;
use crate::client::kv_requests::{self, Consistency};
use crate::client::load_connection::LoadConnection;
use crate::client::protobuf_fields::{self, bytes};
use crate::client::request_headers::Method;
use crate::load::watch_cache::WatchCache;
use crate::load::watchers::{Epoch, StreamPlan, TIMESTAMP_BYTES, watcher};
use crate::load::workloads::update;
use crate::load::{RequestContext, Workload, pods};

/// For a number of nodes, the writes a second of pods and of events. Other sizes are interpolated.
const ANCHORS: [[f64; 3]; 4] = [
    [0.0, 0.0, 0.0],
    [5_000.0, 700.0, 500.0],
    [30_000.0, 1_750.0, 1_250.0],
    [100_000.0, 3_500.0, 2_500.0],
];
const LEASE_RENEWAL_SECONDS: f64 = 10.0;
const NODE_STATUS_SECONDS: f64 = 300.0;
const GETS_PER_WRITE: f64 = 0.3;
/// Consistent lists of a quiet resource, at all API servers together.
const LISTS_PER_SECOND: f64 = 3.0;
/// An API server watches each resource on a stream of its own. [`Resource::ALL`] come first.
const WATCHED_RESOURCES: usize = 57;
const LISTED_RESOURCE: usize = Resource::ALL.len();
/// One write in so many fails its comparison.
const CONFLICT_PERIOD: u64 = 20;

/// A pod is created and updated four times. Much later it is updated once more, and deleted.
const EARLY_WRITES: u64 = 5;
const POD_WRITES: u64 = 7;
/// So many other pods lie between two writes of a pod, so that these are never in flight together.
const POD_SPACING: u64 = 100;
const EVENTS_PER_LEASE: u64 = 1000;
const EVENT_TTL_SECONDS: i64 = 3600;
const CONCURRENT_CREATES: usize = 128;

/// The release of Kubernetes whose API servers are imitated.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum Release {
    /// Watches have previous values. Gets and failed txns read the object from etcd.
    #[value(name = "1.34")]
    V1_34,
    /// Watches have no previous values. Gets and failed txns wait for the watch cache.
    #[value(name = "1.38")]
    V1_38,
}

/// The kinds of objects that change often.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Resource {
    Leases,
    Nodes,
    Pods,
    Events,
}

impl Resource {
    const ALL: [Resource; 4] =
        [Resource::Leases, Resource::Nodes, Resource::Pods, Resource::Events];

    fn prefix(self) -> &'static str {
        match self {
            Resource::Leases => "/registry/leases/",
            Resource::Nodes => "/registry/minions/",
            Resource::Pods => "/registry/pods/",
            Resource::Events => "/registry/events/",
        }
    }

    fn value_bytes(self) -> usize {
        match self {
            Resource::Leases => 555,
            Resource::Nodes | Resource::Pods => 10_000,
            Resource::Events => 600,
        }
    }

    fn key(self, number: u64) -> Bytes {
        let (prefix, hash) = (self.prefix(), scatter(number));
        let namespace = hash >> 54;
        Bytes::from(match self {
            Resource::Leases => format!("{prefix}kube-node-lease/node-{hash:016x}"),
            Resource::Nodes => format!("{prefix}node-{hash:016x}"),
            Resource::Pods => format!("{prefix}tenant-{namespace:04}/workload-{hash:016x}"),
            Resource::Events => format!("{prefix}tenant-{namespace:04}/pod.{hash:016x}"),
        })
    }
}

/// The prefix of one of the [`WATCHED_RESOURCES`].
fn watched_prefix(resource: usize) -> String {
    let quiet = || format!("/registry/quiet-{resource}/");
    Resource::ALL.get(resource).map_or_else(quiet, |busy| busy.prefix().to_owned())
}

/// Spreads consecutive numbers evenly over all values.
fn scatter(number: u64) -> u64 {
    number.wrapping_mul(0x9e37_79b9_7f4a_7c15)
}

/// The writes a second of each of [`Resource::ALL`].
fn write_rates(nodes: u64) -> [f64; 4] {
    let nodes = nodes as f64;
    let upper = ANCHORS.iter().position(|[anchor, ..]| *anchor >= nodes);
    let upper = upper.unwrap_or(ANCHORS.len() - 1).max(1);
    let (low, high) = (ANCHORS[upper - 1], ANCHORS[upper]);
    let between =
        |at: usize| low[at] + (high[at] - low[at]) * (nodes - low[0]) / (high[0] - low[0]);
    [nodes / LEASE_RENEWAL_SECONDS, nodes / NODE_STATUS_SECONDS, between(1), between(2)]
}

/// The objects of a cluster, and the requests that change them. Clones share the state.
#[derive(Clone)]
pub(crate) struct ClusterTraffic(Arc<State>);

struct State {
    release: Release,
    /// Indexed by API server, then by watched resource.
    caches: Vec<[Arc<WatchCache>; WATCHED_RESOURCES]>,
    nodes: u64,
    pods: u64,
    write_rates: [f64; 4],
    epoch: Epoch,
    /// The mod revisions of the live objects of each resource, by their number modulo the length.
    revisions: [Vec<AtomicI64>; 4],
    /// How many writes each resource has had, without the conflicts.
    writes: [AtomicU64; 4],
    responses: AtomicU64,
    value_bytes: AtomicU64,
}

/// What a client asks of an API server.
#[derive(Debug, PartialEq, Eq)]
enum Operation {
    Write(Resource),
    /// A write that fails its comparison. Its retry is one of the other writes.
    Conflict(Resource),
    Get,
    List,
}

/// One write of an object.
#[derive(Debug, PartialEq, Eq)]
enum Write {
    Create(u64),
    Update(u64),
    Delete(u64),
}

impl ClusterTraffic {
    pub(crate) fn new(
        release: Release,
        api_servers: usize,
        nodes: u64,
        pods: u64,
        epoch: Epoch,
    ) -> ClusterTraffic {
        let pods = pods.max(POD_WRITES * POD_SPACING);
        let slots = [nodes, nodes, 2 * pods, 1];
        ClusterTraffic(Arc::new(State {
            release,
            caches: (0..api_servers).map(|_| std::array::from_fn(|_| Arc::default())).collect(),
            nodes,
            pods,
            write_rates: write_rates(nodes),
            epoch,
            revisions: slots.map(|slots| (0..slots).map(|_| AtomicI64::new(0)).collect()),
            writes: Default::default(),
            responses: AtomicU64::new(0),
            value_bytes: AtomicU64::new(0),
        }))
    }

    /// The requests a second.
    pub(crate) fn rate(&self) -> f64 {
        self.0.write_rates.iter().sum::<f64>() * (1.0 + GETS_PER_WRITE) + LISTS_PER_SECOND
    }

    /// The responses so far.
    pub(crate) fn responses(&self) -> u64 {
        self.0.responses.load(Relaxed)
    }

    /// The bytes of all values sent so far.
    pub(crate) fn value_bytes(&self) -> u64 {
        self.0.value_bytes.load(Relaxed)
    }

    /// The streams that fill the caches. Consecutive streams are those of consecutive API servers.
    pub(crate) fn streams(&self) -> Vec<StreamPlan> {
        let prev_kv = self.0.release == Release::V1_34;
        let streams = (0..WATCHED_RESOURCES).flat_map(|resource| {
            let prefix = watched_prefix(resource);
            let range = watcher(prefix.as_bytes(), format!("{prefix}~").as_bytes());
            let create = WatchCreateRequest { prev_kv, progress_notify: true, ..range };
            self.0.caches.iter().map(move |caches| StreamPlan {
                watchers: vec![create.clone()],
                cache: Some(caches[resource].clone()),
            })
        });
        streams.collect()
    }

    /// Stores the nodes, their leases and the pods, and grants the leases for `seconds` of events.
    pub(crate) async fn create(&self, address: SocketAddr, seconds: f64) -> Result<()> {
        let connection = &LoadConnection::open(address).await?;
        let events = (self.0.write_rates[Resource::Events as usize] * seconds) as u64;
        // A load ends a little late.
        for id in 1..=2 * (events / EVENTS_PER_LEASE + 1) {
            let grant = LeaseGrantRequest { id: id as i64, ttl: EVENT_TTL_SECONDS };
            connection.unary(Method::LeaseGrant, &grant).await.context("granting a lease")?;
        }
        let State { nodes, pods, .. } = *self.0;
        let counts = [(Resource::Leases, nodes), (Resource::Nodes, nodes), (Resource::Pods, pods)];
        for (resource, count) in counts {
            let create = |number| self.write(connection, resource, Write::Create(number));
            let creates = stream::iter(0..count).map(Ok);
            creates.try_for_each_concurrent(CONCURRENT_CREATES, create).await.context("filling")?;
        }
        Ok(())
    }

    fn operation(&self, client: u64, number: u64) -> Operation {
        let fraction = scatter((client << 32) ^ number) as f64 / u64::MAX as f64;
        let mut rest = fraction * self.rate();
        let written = Resource::ALL.into_iter().find(|resource| {
            rest -= self.0.write_rates[*resource as usize];
            rest < 0.0
        });
        match written {
            Some(resource) if (client + number).is_multiple_of(CONFLICT_PERIOD) => {
                Operation::Conflict(resource)
            }
            Some(resource) => Operation::Write(resource),
            None if rest < LISTS_PER_SECOND => Operation::List,
            None => Operation::Get,
        }
    }

    fn next_write(&self, resource: Resource) -> Write {
        let count = self.0.writes[resource as usize].fetch_add(1, Relaxed);
        match resource {
            Resource::Leases | Resource::Nodes => Write::Update(count % self.0.nodes),
            Resource::Events => Write::Create(count),
            Resource::Pods => {
                let (oldest, step) = (count / POD_WRITES, count % POD_WRITES);
                match step {
                    0 => Write::Create(oldest + self.0.pods),
                    1..EARLY_WRITES => Write::Update(oldest + self.0.pods - step * POD_SPACING),
                    EARLY_WRITES => Write::Update(oldest + POD_SPACING),
                    _ => Write::Delete(oldest),
                }
            }
        }
    }

    async fn write(
        &self,
        connection: &LoadConnection,
        resource: Resource,
        write: Write,
    ) -> Result<(), Status> {
        let (Write::Create(number) | Write::Update(number) | Write::Delete(number)) = write;
        let revisions = &self.0.revisions[resource as usize];
        let revision = &revisions[number as usize % revisions.len()];
        let expected = if let Write::Create(_) = write { 0 } else { revision.load(Relaxed) };
        let mut txn = self.guarded_put(resource, number, expected);
        match (&mut txn.success[0].request, write) {
            (request, Write::Delete(_)) => {
                let delete = DeleteRangeRequest { key: resource.key(number), ..Default::default() };
                *request = Some(Request::RequestDeleteRange(delete));
            }
            (Some(Request::RequestPut(put)), _) if resource == Resource::Events => {
                put.lease = (number / EVENTS_PER_LEASE + 1) as i64;
            }
            _ => {}
        }
        let get = std::mem::take(&mut txn.failure);
        if self.0.release == Release::V1_38 {
            let written = update(connection, &txn).await?;
            // After an unplanned conflict only the get can tell the object's revision.
            if written != 0 {
                revision.store(written, Relaxed);
                return Ok(());
            }
        }
        txn.failure = get;
        revision.store(update(connection, &txn).await?, Relaxed);
        Ok(())
    }

    fn guarded_put(&self, resource: Resource, number: u64, revision: i64) -> TxnRequest {
        let timestamp = self.0.epoch.timestamp();
        let mut value = pods::value(u64::from_be_bytes(timestamp), resource.value_bytes());
        value[..TIMESTAMP_BYTES].copy_from_slice(&timestamp);
        self.0.value_bytes.fetch_add(value.len() as u64, Relaxed);
        kv_requests::guarded_put(resource.key(number), value.into(), revision)
    }

    /// The number of a recent object, which exists.
    fn recent(&self, resource: Resource) -> u64 {
        let writes = self.0.writes[resource as usize].load(Relaxed);
        match resource {
            Resource::Leases | Resource::Nodes => writes % self.0.nodes,
            Resource::Pods => writes / POD_WRITES + self.0.pods - POD_SPACING,
            Resource::Events => writes.saturating_sub(EVENTS_PER_LEASE),
        }
    }
}

impl Workload for ClusterTraffic {
    const KINDS: &'static [&'static str] =
        &["write p99 ms", "conflict p99 ms", "get p99 ms", "list p99 ms"];

    fn kind(&self, client: u64, number: u64) -> usize {
        match self.operation(client, number) {
            Operation::Write(_) => 0,
            Operation::Conflict(_) => 1,
            Operation::Get => 2,
            Operation::List => 3,
        }
    }

    /// Returns the number of watch events that the request causes.
    async fn send(&self, context: RequestContext<'_>) -> Result<u64, Status> {
        let RequestContext { connection, server, client, number, .. } = context;
        let wait_for_cache = async |resource: usize, revision: u64| {
            if !self.0.caches[server][resource].reaches(revision).await {
                let recent = Resource::ALL.get(resource).map(|busy| busy.key(self.recent(*busy)));
                get(connection, &recent.unwrap_or_else(|| watched_prefix(resource).into())).await?;
            }
            Ok::<_, Status>(())
        };
        let read_from_cache = async |resource: usize| {
            let revision = get(connection, watched_prefix(resource).as_bytes()).await?;
            wait_for_cache(resource, revision).await
        };
        let operation = self.operation(client, number);
        match (&operation, self.0.release) {
            (&Operation::Write(resource), _) => {
                self.write(connection, resource, self.next_write(resource)).await?;
            }
            (&Operation::Conflict(resource), release) => {
                // No key has the first revision.
                let mut stale = self.guarded_put(resource, self.recent(resource), 1);
                if release == Release::V1_34 {
                    update(connection, &stale).await?;
                } else {
                    stale.failure.clear();
                    let revision = header_revision(&connection.unary(Method::Txn, &stale).await?)?;
                    wait_for_cache(resource as usize, revision).await?;
                }
            }
            (Operation::Get, Release::V1_34) => {
                get(connection, &Resource::Pods.key(self.recent(Resource::Pods))).await?;
            }
            (Operation::Get, Release::V1_38) => read_from_cache(Resource::Pods as usize).await?,
            (Operation::List, _) => read_from_cache(LISTED_RESOURCE).await?,
        }
        self.0.responses.fetch_add(1, Relaxed);
        Ok(u64::from(matches!(operation, Operation::Write(_))))
    }
}

/// Makes a linearizable get, and returns the store's revision.
async fn get(connection: &LoadConnection, key: &[u8]) -> Result<u64, Status> {
    let request = kv_requests::get(key, Consistency::Linearizable);
    header_revision(&connection.unary(Method::Range, &request).await?)
}

fn header_revision(response: &UnaryResponse) -> Result<u64, Status> {
    // Each response: header 1. ResponseHeader: revision 3.
    protobuf_fields::number(bytes(response.message(), 1)?, 3)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn rates_follow_the_anchors() {
        assert_eq!(write_rates(30_000), [3000.0, 100.0, 1750.0, 1250.0]);
        assert_eq!(write_rates(2_500)[2..], [350.0, 250.0]);
        assert_eq!(write_rates(170_000)[2..], [5250.0, 3750.0]);
    }

    #[test]
    fn requests_are_mixed_by_their_rates() {
        let traffic = ClusterTraffic::new(Release::V1_34, 1, 30_000, 0, Epoch::now());
        let requests = (0..1000).flat_map(|client| (0..100).map(move |number| (client, number)));
        let is_pod = |(client, number)| {
            let operation = traffic.operation(client, number);
            matches!(
                operation,
                Operation::Write(Resource::Pods) | Operation::Conflict(Resource::Pods)
            )
        };
        let rate =
            requests.filter(|request| is_pod(*request)).count() as f64 / 1e5 * traffic.rate();
        assert!((1730.0..1770.0).contains(&rate), "{rate}");
    }

    #[test]
    fn only_live_pods_are_written_and_their_number_stays() {
        let traffic = ClusterTraffic::new(Release::V1_34, 1, 1, 1000, Epoch::now());
        let mut live: BTreeSet<u64> = (0..1000).collect();
        for _ in 0..3000 * POD_WRITES {
            match traffic.next_write(Resource::Pods) {
                Write::Create(pod) => assert!(live.insert(pod)),
                Write::Update(pod) => assert!(live.contains(&pod)),
                Write::Delete(pod) => assert!(live.remove(&pod)),
            }
        }
        assert_eq!(live, (3000..4000).collect());
    }
}
