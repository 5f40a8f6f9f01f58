//! What the API servers of a Kubernetes cluster send to etcd at the peak, for a number of nodes.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicI64, AtomicU64};

use anyhow::{Context, Result};
use bytes::Bytes;
use etcd_proto::etcdserverpb::request_op::Request;
use etcd_proto::etcdserverpb::{DeleteRangeRequest, LeaseGrantRequest, TxnRequest};
use futures_util::{StreamExt, TryStreamExt, stream};
use tonic::Status;

use crate::client::kv_requests::{self, Consistency};
use crate::client::load_connection::LoadConnection;
use crate::client::range_counter::ResponseKind;
use crate::client::request_headers::Method;
use crate::load::watchers::{Epoch, TIMESTAMP_BYTES};
use crate::load::workloads::{range, update};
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

/// The kinds of objects that change often.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Resource {
    Leases,
    Nodes,
    Pods,
    Events,
}

impl Resource {
    pub(crate) const ALL: [Resource; 4] =
        [Resource::Leases, Resource::Nodes, Resource::Pods, Resource::Events];

    pub(crate) fn prefix(self) -> &'static str {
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
    nodes: u64,
    pods: u64,
    write_rates: [f64; 4],
    epoch: Epoch,
    /// The mod revisions of the live objects of each resource, by their number modulo the length.
    revisions: [Vec<AtomicI64>; 4],
    /// How many writes each resource has had, without the conflicts.
    writes: [AtomicU64; 4],
    responses: AtomicU64,
}

/// One write of an object.
#[derive(Debug, PartialEq, Eq)]
enum Write {
    Create(u64),
    Update(u64),
    Delete(u64),
}

impl ClusterTraffic {
    pub(crate) fn new(nodes: u64, pods: u64, epoch: Epoch) -> ClusterTraffic {
        let pods = pods.max(POD_WRITES * POD_SPACING);
        let slots = [nodes, nodes, 2 * pods, 1];
        ClusterTraffic(Arc::new(State {
            nodes,
            pods,
            write_rates: write_rates(nodes),
            epoch,
            revisions: slots.map(|slots| (0..slots).map(|_| AtomicI64::new(0)).collect()),
            writes: Default::default(),
            responses: AtomicU64::new(0),
        }))
    }

    /// The requests a second.
    pub(crate) fn rate(&self) -> f64 {
        self.0.write_rates.iter().sum::<f64>() * (1.0 + GETS_PER_WRITE)
    }

    /// The responses so far.
    pub(crate) fn responses(&self) -> u64 {
        self.0.responses.load(Relaxed)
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

    /// The resource that a request writes, or `None` for a get.
    fn written(&self, client: u64, number: u64) -> Option<Resource> {
        let fraction = scatter((client << 32) ^ number) as f64 / u64::MAX as f64;
        let mut rest = fraction * self.rate();
        Resource::ALL.into_iter().find(|resource| {
            rest -= self.0.write_rates[*resource as usize];
            rest < 0.0
        })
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
        revision.store(update(connection, &txn).await?, Relaxed);
        Ok(())
    }

    fn guarded_put(&self, resource: Resource, number: u64, revision: i64) -> TxnRequest {
        let timestamp = self.0.epoch.timestamp();
        let mut value = pods::value(u64::from_be_bytes(timestamp), resource.value_bytes());
        value[..TIMESTAMP_BYTES].copy_from_slice(&timestamp);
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
    const KINDS: &'static [&'static str] = &["write p99 ms", "get p99 ms"];

    fn kind(&self, client: u64, number: u64) -> usize {
        usize::from(self.written(client, number).is_none())
    }

    /// Returns the number of watch events that the request causes.
    async fn send(&self, context: RequestContext<'_>) -> Result<u64, Status> {
        let RequestContext { connection, client, number, .. } = context;
        let events = match self.written(client, number) {
            None => {
                let key = Resource::Pods.key(self.recent(Resource::Pods));
                let get = kv_requests::get(&key, Consistency::Linearizable);
                range(connection, &get, ResponseKind::Unary).await.map(|_| 0)?
            }
            Some(resource) if (client + number).is_multiple_of(CONFLICT_PERIOD) => {
                // No key has the first revision.
                let stale = self.guarded_put(resource, self.recent(resource), 1);
                update(connection, &stale).await.map(|_| 0)?
            }
            Some(resource) => {
                self.write(connection, resource, self.next_write(resource)).await.map(|()| 1)?
            }
        };
        self.0.responses.fetch_add(1, Relaxed);
        Ok(events)
    }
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
        let traffic = ClusterTraffic::new(30_000, 0, Epoch::now());
        let requests = (0..1000).flat_map(|client| (0..100).map(move |number| (client, number)));
        let is_pod = |(client, number)| traffic.written(client, number) == Some(Resource::Pods);
        let rate =
            requests.filter(|request| is_pod(*request)).count() as f64 / 1e5 * traffic.rate();
        assert!((1730.0..1770.0).contains(&rate), "{rate}");
    }

    #[test]
    fn only_live_pods_are_written_and_their_number_stays() {
        let traffic = ClusterTraffic::new(1, 1000, Epoch::now());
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
