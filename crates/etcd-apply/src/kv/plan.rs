//! The execution plan of a transaction, made before its first change.

use bytes::Bytes;
use etcd_auth::NO_FLOOR;
use etcd_mvcc::Reader;
use etcd_proto::etcdserverpb::request_op::Request;
use etcd_proto::etcdserverpb::{
    DeleteRangeRequest, PutRequest, RangeRequest, RequestOp, TxnRequest,
};

use crate::kv::compare::all_hold;
use crate::{Error, Refusal};

/// The branch that a transaction takes, including those of its nested transactions. All comparisons
/// are evaluated before the first change.
pub(crate) struct Plan<'r> {
    /// Whether all comparisons held.
    pub(crate) succeeded: bool,
    /// How many comparisons were evaluated, without those of nested transactions.
    compared: u64,
    /// The operations of the branch, in order.
    pub(crate) steps: Vec<Step<'r>>,
}

/// Returns whether a lease with this id exists.
pub(crate) type HasLease<'l> = &'l dyn Fn(i64) -> bool;

/// What the caller's keyspace changes in the checks of a plan.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Bounds<'b> {
    /// The keyspace's compact revision; -1 if there is none.
    pub(crate) floor: i64,
    /// The `range_end` into which an open end was translated.
    pub(crate) open_end: &'b [u8],
}

impl Bounds<'_> {
    /// Those of a caller without a keyspace.
    pub(crate) const NONE: Bounds<'static> = Bounds { floor: NO_FLOOR, open_end: b"\0" };
}

/// One operation of a plan.
pub(crate) enum Step<'r> {
    Range(&'r RangeRequest),
    Put(&'r PutRequest),
    DeleteRange(&'r DeleteRangeRequest),
    Txn(Plan<'r>),
}

impl<'r> Plan<'r> {
    /// Evaluates all comparisons with `reader`.
    pub(crate) fn of(reader: &Reader<'_>, request: &'r TxnRequest) -> Result<Plan<'r>, Error> {
        let (succeeded, compared) = all_hold(reader, &request.compare)?;
        let list = if succeeded { &request.success } else { &request.failure };
        let mut steps = Vec::with_capacity(list.len());
        for operation in list {
            steps.push(Step::of(reader, operation)?);
        }
        Ok(Plan { succeeded, compared, steps })
    }

    /// How often etcd reads before the first operation: once for each comparison, and for each put
    /// that needs the previous key-value.
    pub(crate) fn reads(&self) -> u64 {
        let steps = self.steps.iter().map(|step| match step {
            Step::Txn(plan) => plan.reads(),
            Step::Put(put) => u64::from(put.prev_kv || put.ignore_value || put.ignore_lease),
            Step::Range(_) | Step::DeleteRange(_) => 0,
        });
        self.compared + steps.sum::<u64>()
    }

    /// Appends the puts of the plan, including those of nested transactions.
    pub(crate) fn collect_puts(&self, puts: &mut Vec<&'r PutRequest>) {
        for step in &self.steps {
            match step {
                Step::Put(put) => puts.push(put),
                Step::Txn(plan) => plan.collect_puts(puts),
                Step::Range(_) | Step::DeleteRange(_) => {}
            }
        }
    }

    /// Checks that every operation can be executed. Must be called before the first change, as a
    /// transaction that is refused changes nothing.
    pub(crate) fn check(
        &self,
        reader: &Reader<'_>,
        has_lease: HasLease<'_>,
        bounds: Bounds<'_>,
    ) -> Result<(), Error> {
        Check { reader, has_lease, bounds, deleted_from: None }.plan(self)
    }
}

impl<'r> Step<'r> {
    fn of(reader: &Reader<'_>, operation: &'r RequestOp) -> Result<Step<'r>, Error> {
        match &operation.request {
            Some(Request::RequestRange(range)) => Ok(Step::Range(range)),
            Some(Request::RequestPut(put)) => Ok(Step::Put(put)),
            Some(Request::RequestDeleteRange(delete)) => Ok(Step::DeleteRange(delete)),
            Some(Request::RequestTxn(txn)) => Ok(Step::Txn(Plan::of(reader, txn)?)),
            None => Err(Refusal::KeyNotFound.into()),
        }
    }
}

/// Checks the operations of a plan in their order.
struct Check<'c> {
    reader: &'c Reader<'c>,
    has_lease: HasLease<'c>,
    bounds: Bounds<'c>,
    /// An earlier operation deletes all keys from this one on.
    deleted_from: Option<&'c Bytes>,
}

impl<'c> Check<'c> {
    fn plan(&mut self, plan: &'c Plan<'_>) -> Result<(), Error> {
        plan.steps.iter().try_for_each(|step| match step {
            Step::Range(range) => {
                Ok(check_revision(self.reader, self.bounds.floor, range.revision)?)
            }
            Step::Put(put) => self.put(put),
            Step::DeleteRange(delete) => {
                self.delete_range(delete);
                Ok(())
            }
            Step::Txn(plan) => self.plan(plan),
        })
    }

    /// Checks the lease first, then the key whose value or lease the put keeps.
    fn put(&self, put: &PutRequest) -> Result<(), Error> {
        check_lease(put, self.has_lease)?;
        if put.ignore_value || put.ignore_lease {
            let is_deleted = self.deleted_from.is_some_and(|from| put.key >= *from);
            if is_deleted || self.reader.state(&put.key)?.is_none() {
                return Err(Refusal::KeyNotFound.into());
            }
        }
        Ok(())
    }

    /// Remembers deletions without an end. A transaction that puts a key after deleting it is refused
    /// earlier, but that check, like etcd's, ignores these deletions. If such a put keeps the value of
    /// its key, the value no longer exists: etcd panics, and this server refuses the transaction.
    fn delete_range(&mut self, delete: &'c DeleteRangeRequest) {
        let is_lower = self.deleted_from.is_none_or(|from| delete.key < *from);
        if delete.range_end == self.bounds.open_end && is_lower {
            self.deleted_from = Some(&delete.key);
        }
    }
}

/// Checks that the lease of a put exists, if it has one.
pub(crate) fn check_lease(put: &PutRequest, has_lease: HasLease<'_>) -> Result<(), Refusal> {
    if put.lease == 0 || has_lease(put.lease) { Ok(()) } else { Err(Refusal::LeaseNotFound) }
}

/// Checks the revision of a range in a transaction. As in etcd 3.7.5, a negative one counts as
/// compacted there, except for -1 as long as there was no compaction.
fn check_revision(reader: &Reader<'_>, floor: i64, revision: i64) -> Result<(), Refusal> {
    match revision {
        0 => Ok(()),
        _ if revision > reader.revision() => Err(Refusal::FutureRevision),
        _ if revision < reader.compact_revision().max(floor) => Err(Refusal::Compacted),
        _ => Ok(()),
    }
}
