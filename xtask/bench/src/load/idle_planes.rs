//! The traffic of Kubernetes control planes that have no nodes and no users.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

use bytes::Bytes;
use etcd_proto::etcdserverpb::{RangeRequest, WatchCreateRequest};
use rand::RngExt as _;
use rand::rngs::SmallRng;
use tonic::Status;

use crate::client::kv_requests::{self, Consistency};
use crate::client::load_connection::LoadConnection;
use crate::client::protobuf_fields::{bytes, number};
use crate::client::request_headers::Method;
use crate::load::keys::value;
use crate::load::watch_cache::WatchCache;
use crate::load::watchers::{Epoch, StreamPlan, TIMESTAMP_BYTES, watcher};
use crate::load::workloads::update;
use crate::load::{RequestContext, Workload};

/// An API server has one watch stream for each resource.
pub(crate) const RESOURCES: usize = 60;
/// The resource that has the Leases, and the one that is listed.
const RENEWED: usize = 0;
const LISTED: usize = 1;
/// Those of the controller manager and of the scheduler.
const LEASES: usize = 2;
const LEASE_BYTES: usize = 500;
/// In each round a plane renews each Lease five times, and lists once.
const ROUND_CALLS: u64 = 5 * LEASES as u64 + 1;
const ROUND_SECONDS: f64 = 10.0;

/// The workload. It needs one client for each plane, and the rate of [`IdlePlanes::rate`].
#[derive(Clone)]
pub(crate) struct IdlePlanes {
    pub(crate) planes: Arc<[Plane]>,
    pub(crate) epoch: Epoch,
}

/// One API server.
pub(crate) struct Plane {
    /// What it puts before `/registry`.
    prefix: String,
    /// The resources use these in turn. Each has a connection to every member, as etcd's Go client does.
    clients: Vec<Vec<LoadConnection>>,
    lease_revisions: [AtomicI64; LEASES],
    /// The cache of [`LISTED`].
    cache: Arc<WatchCache>,
}

impl IdlePlanes {
    /// Returns the calls a second of all planes.
    pub(crate) fn rate(&self) -> f64 {
        self.planes.len() as f64 * ROUND_CALLS as f64 / ROUND_SECONDS
    }

    /// Returns the watch streams of all planes, spread evenly over the members.
    pub(crate) fn streams(&self) -> Vec<(LoadConnection, StreamPlan)> {
        let of_plane = |(index, plane): (usize, &Plane)| {
            Vec::from_iter((0..RESOURCES).map(|resource| plane.stream(resource, index + resource)))
        };
        self.planes.iter().enumerate().flat_map(of_plane).collect()
    }
}

impl Workload for IdlePlanes {
    const KINDS: &'static [&'static str] = &["write p99 ms", "list p99 ms"];

    fn kind(&self, client: u64, number: u64) -> usize {
        usize::from(renewed_lease(client, number).is_none())
    }

    async fn send(&self, context: RequestContext<'_>) -> Result<u64, Status> {
        let plane = &self.planes[context.client as usize];
        match renewed_lease(context.client, context.number) {
            Some(lease) => plane.renew(lease, self.epoch, context.random).await?,
            None => plane.list(context.random).await?,
        }
        Ok(1)
    }
}

/// Returns the Lease that this call of a plane renews, or `None` if it is a list. The planes list at different times.
fn renewed_lease(plane: u64, call: u64) -> Option<usize> {
    let place = (plane + call) % ROUND_CALLS;
    (place > 0).then_some(place as usize % LEASES)
}

impl Plane {
    pub(crate) fn new(prefix: String, clients: Vec<Vec<LoadConnection>>) -> Plane {
        Plane { prefix, clients, lease_revisions: Default::default(), cache: Arc::default() }
    }

    fn stream(&self, resource: usize, turn: usize) -> (LoadConnection, StreamPlan) {
        let client = self.client(resource);
        let create = WatchCreateRequest {
            prev_kv: true,
            progress_notify: true,
            ..watcher(&self.key(resource, "/"), &self.key(resource, "0"))
        };
        let cache = (resource == LISTED).then(|| self.cache.clone());
        (client[turn % client.len()].clone(), StreamPlan { watchers: vec![create], cache })
    }

    async fn renew(&self, lease: usize, epoch: Epoch, random: &mut SmallRng) -> Result<(), Status> {
        let revision = &self.lease_revisions[lease];
        let key = self.key(RENEWED, &format!("/kube-system/leader-{lease}"));
        let object =
            [&epoch.timestamp()[..], &value(random, LEASE_BYTES - TIMESTAMP_BYTES)].concat();
        let txn = kv_requests::guarded_put(key, object.into(), revision.load(Ordering::Relaxed));
        revision.store(update(self.any_member(RENEWED, random), &txn).await?, Ordering::Relaxed);
        Ok(())
    }

    /// Gets the revision from any member, and waits until the cache has it. If that takes too long, reads from etcd.
    async fn list(&self, random: &mut SmallRng) -> Result<(), Status> {
        let connection = self.any_member(LISTED, random);
        let get = kv_requests::get(&self.key(LISTED, "/"), Consistency::Linearizable);
        let response = connection.unary(Method::Range, &get).await?;
        // RangeResponse: header 1. ResponseHeader: revision 3.
        let revision = number(bytes(response.message(), 1)?, 3)?;
        if !self.cache.reaches(revision).await {
            let list = RangeRequest { range_end: self.key(LISTED, "0"), ..get };
            connection.unary(Method::Range, &list).await?;
        }
        Ok(())
    }

    fn any_member(&self, resource: usize, random: &mut SmallRng) -> &LoadConnection {
        let client = self.client(resource);
        &client[random.random_range(0..client.len())]
    }

    fn client(&self, resource: usize) -> &[LoadConnection] {
        &self.clients[resource % self.clients.len()]
    }

    fn key(&self, resource: usize, rest: &str) -> Bytes {
        format!("{}/registry/resource-{resource}{rest}", self.prefix).into()
    }
}
