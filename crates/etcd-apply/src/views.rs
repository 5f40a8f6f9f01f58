//! The read side of the applied state, and requests that need no log entry.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use arc_swap::ArcSwap;
use etcd_auth::Auth;
use etcd_budget::Budget;
use etcd_lease::Lessor;
use etcd_membership::MemberId;
use etcd_mvcc::{FrozenRange, KeyValues, Mvcc, Operations, RangeQuery, RangeResult, Reader};
use etcd_proto::etcdserverpb::response_op::Response;
use etcd_proto::etcdserverpb::{RangeRequest, RangeResponse, ResponseOp, TxnRequest, TxnResponse};
use etcd_raft::Position;
use etcd_storage::Storage;
use etcd_watch::Hub;
use parking_lot::RwLock;

use crate::kv::plan::{Bounds, Plan, Step};
use crate::kv::range;
use crate::kv::result_pages::{Delivery, PagedProposals, PagedResults};
use crate::{Buckets, Cluster, Error, List, Metrics, Quota, Refusal, Tenants};

/// The maximum number of attempts of a read whose data a compaction or a snapshot removes. Each
/// further failure needs another compaction or snapshot to finish during the read.
const READ_ATTEMPTS: usize = 16;

/// The applied state for readers. It is cheap to clone.
///
/// The changes of a command become visible after its batch is committed and before its caller gets the
/// reply.
#[derive(Debug, Clone)]
pub struct Views {
    /// The keys.
    pub mvcc: Mvcc,
    /// Publishes changes of keys to watchers.
    pub hub: Hub,
    /// The leases, and on the leader their expiries.
    pub lessor: Lessor,
    /// Users, roles and tokens.
    pub auth: Auth,
    /// The storage, for its size and for snapshots.
    pub storage: Storage,
    /// The quota of the storage.
    pub quota: Quota,
    metrics: Arc<Metrics>,
    shared: Arc<Shared>,
}

#[derive(Debug)]
struct Shared {
    budget: Budget,
    cluster: ArcSwap<Cluster>,
    applied: RwLock<Position>,
    tenants: Tenants,
    paged: PagedProposals,
    is_read_replica: AtomicBool,
}

/// The result of a read-only transaction whose key-values are still on disk.
#[derive(Debug)]
pub struct FrozenTxn {
    /// The revision that it has read.
    pub revision: i64,
    /// Whether all comparisons held.
    pub succeeded: bool,
    /// The results of the ranges of its branch.
    pub ranges: Vec<RangeResult<FrozenRange>>,
}

impl Views {
    pub(crate) fn new(
        mvcc: Mvcc,
        budget: Budget,
        lessor: Lessor,
        auth: Auth,
        storage: Storage,
        cluster: Arc<Cluster>,
        applied: Position,
    ) -> Views {
        let quota = Quota::new(storage.clone());
        let hub = Hub::with_budget(mvcc.clone(), budget.clone());
        let shared = Shared {
            tenants: Tenants::new(mvcc.clone(), budget.clone()),
            budget,
            cluster: ArcSwap::new(cluster),
            applied: RwLock::new(applied),
            paged: PagedProposals::default(),
            is_read_replica: AtomicBool::new(false),
        };
        let metrics = Arc::default();
        Views { mvcc, hub, lessor, auth, storage, quota, metrics, shared: Arc::new(shared) }
    }

    /// Makes the cluster as of `applied` visible.
    pub(crate) fn advance(&self, cluster: &Arc<Cluster>, applied: Position) {
        if !Arc::ptr_eq(&self.shared.cluster.load(), cluster) {
            self.shared.cluster.store(Arc::clone(cluster));
        }
        *self.shared.applied.write() = applied;
    }

    /// Makes the txn or delete of a proposal leave its key-values in `results` instead of its reply. Call this
    /// before the proposal is sent.
    pub fn page_results(&self, proposal_id: u64, results: &PagedResults) {
        self.shared.paged.register(proposal_id, results);
    }

    pub(crate) fn take_delivery(&self, proposal_id: u64) -> Delivery {
        self.shared.paged.take(proposal_id)
    }

    /// The limits of users and prefixes.
    pub fn tenants(&self) -> &Tenants {
        &self.shared.tenants
    }

    /// The metrics of applied commands and of reads.
    pub fn metrics(&self) -> &Metrics {
        &self.metrics
    }

    /// The memory budget of this member. No command depends on it.
    pub fn budget(&self) -> &Budget {
        &self.shared.budget
    }

    /// The members, the alarms and the cluster version.
    pub fn cluster(&self) -> Arc<Cluster> {
        self.shared.cluster.load_full()
    }

    /// Whether a member is a learner.
    pub fn is_learner(&self, member: MemberId) -> bool {
        let cluster = self.shared.cluster.load();
        cluster.members.get(member).is_some_and(|member| member.is_learner)
    }

    /// Lets this member serve all requests while it is a learner. No command depends on it.
    pub fn serve_as_read_replica(&self) {
        self.shared.is_read_replica.store(true, Relaxed);
    }

    /// Whether [`Views::serve_as_read_replica`] was called.
    pub fn is_read_replica(&self) -> bool {
        self.shared.is_read_replica.load(Relaxed)
    }

    /// The position of the last applied entry. Response headers have its term.
    pub fn applied(&self) -> Position {
        *self.shared.applied.read()
    }

    /// Calls `read` with the whole state at this moment, in etcd's format. Commands can be applied
    /// meanwhile. May block on storage.
    ///
    /// # Errors
    /// Fails if `read` or the storage fails.
    pub fn buckets<T, E: From<Error>>(
        &self,
        read: impl FnOnce(&Buckets<'_>) -> Result<T, E>,
    ) -> Result<T, E> {
        self.storage.with_view(|view| read(&Buckets::of(view)?))
    }

    /// Executes a range request on this member's state. May block on storage.
    ///
    /// # Errors
    /// `Refused` with `Compacted` or `FutureRevision` if the requested revision cannot be read; other
    /// errors if the storage fails.
    pub fn range(&self, request: &RangeRequest) -> Result<RangeResponse, Error> {
        range::response(self.stored_range(request)?)
    }

    /// Like [`Views::range`], but returns the key-values as they are stored: each is an encoded
    /// `mvccpb.KeyValue`.
    ///
    /// # Errors
    /// Fails like [`Views::range`].
    pub fn stored_range(&self, request: &RangeRequest) -> Result<RangeResult, Error> {
        self.mvcc.metrics().ranges.increment();
        self.read_with_retries(request, |mvcc, query| mvcc.reader().range(query))
    }

    /// Like [`Views::stored_range`], but returns `None` if the key-values have more than `limit` bytes.
    /// The metrics do not count it then. See [`Mvcc::range_within`].
    ///
    /// # Errors
    /// Fails like [`Views::range`].
    pub fn range_within(
        &self,
        request: &RangeRequest,
        limit: usize,
    ) -> Result<Option<RangeResult<KeyValues>>, Error> {
        let result = self.read_with_retries(request, |mvcc, query| mvcc.range_within(query, limit));
        if !matches!(result, Ok(None)) {
            self.mvcc.metrics().ranges.increment();
        }
        result
    }

    /// Like [`Views::stored_range`], but leaves the key-values on disk.
    ///
    /// # Errors
    /// Fails like [`Views::range`].
    pub fn frozen_range(&self, request: &RangeRequest) -> Result<RangeResult<FrozenRange>, Error> {
        self.mvcc.metrics().ranges.increment();
        self.read_with_retries(request, Mvcc::frozen_range)
    }

    fn read_with_retries<T>(
        &self,
        request: &RangeRequest,
        read: impl Fn(&Mvcc, &RangeQuery) -> Result<T, etcd_mvcc::Error>,
    ) -> Result<T, Error> {
        let query = range::query(request);
        let mut left = READ_ATTEMPTS;
        loop {
            left -= 1;
            match read(&self.mvcc, &query) {
                // The request names no revision, so a compaction has overtaken the read.
                Err(etcd_mvcc::Error::Compacted) if request.revision <= 0 && left > 0 => {}
                Err(etcd_mvcc::Error::Missing(_)) if left > 0 => {}
                result => return Ok(result?),
            }
        }
    }

    /// Starts a range in key order that is read page by page. Ignores the sort order and the revision
    /// filters of the request.
    ///
    /// # Errors
    /// Fails like [`Views::range`].
    pub fn list(&self, request: &RangeRequest) -> Result<List, Error> {
        self.mvcc.metrics().ranges.increment();
        Ok(List::new(self.mvcc.range_pages(&range::query(request))?))
    }

    /// Executes a read-only transaction at one revision of this member's state. Revisions below `floor`, which is -1
    /// for a caller without a keyspace, count as compacted. May block on storage.
    ///
    /// # Errors
    /// As [`Views::range`]; `Refused` with `Unsupported` if the transaction writes.
    pub fn read_txn(&self, request: &TxnRequest, floor: i64) -> Result<TxnResponse, Error> {
        self.read_plan(request, floor, read)
    }

    /// Like [`Views::read_txn`], but leaves the key-values on disk.
    ///
    /// # Errors
    /// As [`Views::read_txn`].
    pub fn frozen_txn(&self, request: &TxnRequest, floor: i64) -> Result<FrozenTxn, Error> {
        self.read_plan(request, floor, |reader, plan| {
            let ranges = plan.steps.iter().map(|step| Ok(reader.frozen_range(&query_of(step)?)?));
            let ranges = ranges.collect::<Result<_, Error>>()?;
            Ok(FrozenTxn { revision: reader.revision(), succeeded: plan.succeeded, ranges })
        })
    }

    fn read_plan<T>(
        &self,
        request: &TxnRequest,
        floor: i64,
        read: impl Fn(&Reader<'_>, &Plan<'_>) -> Result<T, Error>,
    ) -> Result<T, Error> {
        let mut left = READ_ATTEMPTS;
        loop {
            left -= 1;
            let reader = self.mvcc.reader();
            let response = Plan::of(&reader, request).and_then(|plan| {
                plan.check(
                    &reader,
                    &|id| self.lessor.contains(id),
                    Bounds { floor, ..Bounds::NONE },
                )?;
                Ok((read(&reader, &plan)?, plan.reads() + plan.steps.len() as u64))
            });
            match response {
                Err(error) if left > 0 && is_overtaken(&error, &reader, &self.mvcc) => {}
                response => {
                    let (response, ranges) = response?;
                    self.mvcc.metrics().count(Operations::of_ranges(ranges));
                    return Ok(response);
                }
            }
        }
    }
}

/// Whether a read failed only because a compaction or a snapshot has removed the revision of `reader`
/// meanwhile. Then it can be tried again at a newer one.
fn is_overtaken(error: &Error, reader: &Reader<'_>, mvcc: &Mvcc) -> bool {
    match error {
        Error::Refused(Refusal::Compacted) => mvcc.compact_revision() > reader.revision(),
        Error::Mvcc(etcd_mvcc::Error::Missing(_)) => true,
        _ => false,
    }
}

fn read(reader: &Reader<'_>, plan: &Plan<'_>) -> Result<TxnResponse, Error> {
    let mut responses = Vec::with_capacity(plan.steps.len());
    for step in &plan.steps {
        let result = reader.range(&query_of(step)?)?;
        let response = Some(Response::ResponseRange(range::response(result)?));
        responses.push(ResponseOp { response });
    }
    let header = range::header(reader.revision());
    Ok(TxnResponse { header, succeeded: plan.succeeded, responses })
}

fn query_of(step: &Step<'_>) -> Result<RangeQuery, Refusal> {
    match step {
        Step::Range(request) => Ok(range::query(request)),
        _ => Err(Refusal::Unsupported("write in a read-only txn")),
    }
}
