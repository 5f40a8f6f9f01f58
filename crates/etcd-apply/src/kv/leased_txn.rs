//! A write transaction that also attaches keys to leases and detaches them.

use bytes::Bytes;
use etcd_mvcc::{
    DeleteOutcome, KeyRange, LeaseChange, Previous, PutArgs, PutOutcome, RangeQuery, RangeResult,
    Reader, TxnOutcome, WriteTxn,
};
use etcd_proto::etcdserverpb::PutRequest;

use crate::Error;
use crate::kv::caller_keyspace::CallerKeyspace;
use crate::kv::plan::Bounds;
use crate::tenants::tracker::QuotaTracker;

/// Changes keys, and updates which keys each lease has and how much of each quota is used.
#[derive(Debug)]
pub(crate) struct LeasedTxn<'a> {
    keys: WriteTxn<'a>,
    leases: &'a mut etcd_lease::LeaseWriter,
    pub(crate) quotas: &'a QuotaTracker,
    check: QuotaCheck,
    keyspace: Option<&'a CallerKeyspace>,
}

/// Whether the quotas of prefixes may refuse a command.
#[derive(Debug, Clone, Copy)]
pub(crate) enum QuotaCheck {
    /// They may. It has the Unix time of the command's entry.
    Applied { time_micros: i64 },
    /// They only count it.
    Skipped,
}

impl<'a> LeasedTxn<'a> {
    pub(crate) fn new(
        keys: WriteTxn<'a>,
        leases: &'a mut etcd_lease::LeaseWriter,
        quotas: &'a QuotaTracker,
        check: QuotaCheck,
        keyspace: Option<&'a CallerKeyspace>,
    ) -> LeasedTxn<'a> {
        LeasedTxn { keys, leases, quotas, check, keyspace }
    }

    /// See [`QuotaTracker::check`].
    pub(crate) fn check_quotas(&self, puts: &[&PutRequest]) -> Result<(), Error> {
        let QuotaCheck::Applied { time_micros } = self.check else { return Ok(()) };
        self.quotas.check(&self.reader(), puts, time_micros)
    }

    /// See [`WriteTxn::finish`].
    pub(crate) fn finish(self) -> TxnOutcome {
        self.keys.finish()
    }

    /// See [`WriteTxn::lost_result`].
    pub(crate) fn lost_result(&self) -> Option<&etcd_mvcc::Error> {
        self.keys.lost_result()
    }

    /// Whether a lease exists for the caller.
    pub(crate) fn has_lease(&self, id: i64) -> bool {
        self.keyspace.map_or_else(|| self.leases.contains(id), |it| it.has_lease(id))
    }

    /// What the caller's keyspace changes in the checks of a plan.
    pub(crate) fn bounds(&self) -> Bounds<'a> {
        self.keyspace.map_or(Bounds::NONE, CallerKeyspace::bounds)
    }

    /// See [`WriteTxn::revision`].
    pub(crate) fn revision(&self) -> i64 {
        self.keys.revision()
    }

    /// See [`WriteTxn::reader`].
    pub(crate) fn reader(&self) -> Reader<'_> {
        self.keys.reader()
    }

    /// See [`WriteTxn::count_reads`].
    pub(crate) fn count_reads(&mut self, reads: u64) {
        self.keys.count_reads(reads);
    }

    /// See [`WriteTxn::count_range`].
    pub(crate) fn count_range(&mut self) {
        self.keys.count_range();
    }

    /// See [`WriteTxn::range`].
    pub(crate) fn range(&mut self, query: &RangeQuery) -> Result<RangeResult, Error> {
        Ok(self.keys.range(query)?)
    }

    /// Puts a key, detaches it from its previous lease and attaches it to the new one. The caller must
    /// have checked that the new lease exists.
    pub(crate) fn put(&mut self, args: PutArgs<'_>) -> Result<PutOutcome, Error> {
        if self.quotas.covers(args.key) {
            let reader = self.keys.reader();
            // A put that keeps the lease of a missing key is refused below.
            if args.lease != LeaseChange::Keep || reader.state(args.key)?.is_some() {
                self.quotas.put(&reader, args.key, args.value)?;
            }
        }
        let outcome = self.keys.put(args)?;
        let PutOutcome { previous_lease, lease, .. } = outcome;
        if previous_lease != 0 && previous_lease != lease {
            self.leases.detach(previous_lease, args.key);
        }
        if lease != 0 {
            self.leases.attach(lease, args.key);
        }
        Ok(outcome)
    }

    /// Deletes the live keys of a range, and detaches them from their leases.
    pub(crate) fn delete_range(
        &mut self,
        range: KeyRange,
        previous: Previous,
    ) -> Result<DeleteOutcome, Error> {
        self.quotas.delete(&self.keys.reader(), &range)?;
        let detach = |lease, key: &[u8]| self.leases.detach(lease, key);
        Ok(self.keys.delete_ranges([range], previous, detach)?)
    }

    /// Deletes keys, which must ascend, and detaches them from their leases.
    pub(crate) fn delete_keys(&mut self, keys: Vec<Bytes>) -> Result<(), Error> {
        for key in &keys {
            self.quotas.delete(&self.keys.reader(), &KeyRange::One(key.clone()))?;
        }
        let detach = |lease, key: &[u8]| self.leases.detach(lease, key);
        self.keys.delete_ranges(keys.into_iter().map(KeyRange::One), Previous::Ignored, detach)?;
        Ok(())
    }
}
