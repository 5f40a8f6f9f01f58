//! Tells clients that a recovery has taken writes back. A *bump* raises the revision and marks it as compacted, so each
//! watch fails. It also gives the leases new ids, so each renewal fails.
//!
//! The leases are not revoked. Their keys stay for a whole TTL, so no lock is freed before its holder's next renewal.

use std::mem;
use std::ops::ControlFlow;
use std::path::Path;

use aws_lc_rs::digest::{SHA256, digest};
use etcd_mvcc::{Kind, Mvcc, Replica, Revision};
use etcd_proto::leasepb::Lease;
use etcd_proto::mvccpb::KeyValue;
use etcd_storage::{Batch, Storage, Table};
use prost::Message as _;

use crate::Error;

const BATCH_BYTES: usize = 4 << 20;

/// Bumps a state to `revision`, which must be above its own. Nothing else may write meanwhile. The caller or the next
/// start carries the compaction out.
///
/// # Errors
/// The state cannot be read or written.
pub fn bump_state(storage: &Storage, revision: i64) -> Result<(), Error> {
    let failed = |error: etcd_mvcc::Error| Error::data(Path::new("the state"), error.to_string());
    let ids = LeaseIds::after_bump_to(revision);
    let mut replica = Replica::load(storage).map_err(failed)?;
    let mut leases = Vec::new();
    storage.scan(Table::Lease, &[]..&[], |_, row| {
        leases.extend(Lease::decode(row).map(|lease| ids.lease(lease)));
        ControlFlow::Continue(())
    })?;
    if !leases.is_empty() {
        // Below the compact revision, no watcher gets these puts.
        let main = (revision - 1).max(replica.last.main + 1);
        put_leased_keys(storage, &mut replica, main, ids).map_err(|error| {
            let reason = format!(
                "a key with a lease cannot be read: {error}. `etcdutl compare` says how to recover"
            );
            Error::data(Path::new("the state"), reason)
        })?;
    }
    let mut batch = Batch::new();
    batch.delete_range(Table::Lease, &[]..&[]);
    for lease in leases {
        batch.put(Table::Lease, &lease.id.to_be_bytes(), &lease.encode_to_vec());
    }
    replica.compact(&mut batch, revision);
    Ok(storage.commit(batch)?)
}

/// A stored revision never changes, so each leased key is put again, at the revision `main`.
fn put_leased_keys(
    storage: &Storage,
    replica: &mut Replica,
    main: i64,
    ids: LeaseIds,
) -> Result<(), etcd_mvcc::Error> {
    let (mvcc, _) = Mvcc::open(storage.clone())?;
    let reader = mvcc.reader();
    let mut batch = Batch::new();
    let mut at = Revision { main, sub: 0 };
    for step in mvcc.leased_key_steps() {
        for (key, lease) in step? {
            let state = reader.state(&key)?.expect("the index lists only live keys as leased");
            let change = KeyValue {
                key,
                create_revision: state.create_revision,
                mod_revision: main,
                version: state.version,
                value: reader.value(&state)?,
                lease: ids.id(lease),
            };
            replica.add(&mut batch, at, Kind::Put, &change);
            at.sub += 1;
            if batch.byte_size() >= BATCH_BYTES {
                storage.commit(mem::take(&mut batch))?;
            }
        }
    }
    Ok(storage.commit(batch)?)
}

/// Maps the ids of leases to new ones, one to one. They follow from the new revision, so all hosts of a restore get the
/// same ids, and each further recovery gets other ones.
#[derive(Debug, Clone, Copy)]
pub(crate) struct LeaseIds {
    /// Invariant: not negative, so an id keeps its sign.
    mask: i64,
}

impl LeaseIds {
    pub(crate) fn after_bump_to(revision: i64) -> LeaseIds {
        let hash = digest(&SHA256, &revision.to_be_bytes());
        let first = hash.as_ref().first_chunk().expect("a SHA-256 has 32 bytes");
        LeaseIds { mask: i64::from_be_bytes(*first) & i64::MAX }
    }

    /// Zero stands for no lease, so it neither gets nor becomes a new id.
    fn id(self, old: i64) -> i64 {
        if old == 0 || old == self.mask { old } else { old ^ self.mask }
    }

    /// The lease with its new id and its whole TTL.
    pub(crate) fn lease(self, old: Lease) -> Lease {
        Lease { id: self.id(old.id), remaining_ttl: 0, ..old }
    }

    /// A row of [`Table::Key`] with its new lease. `None` if it has no lease.
    pub(crate) fn row(self, row: bytes::Bytes) -> Option<Vec<u8>> {
        let old = KeyValue::decode(row).ok().filter(|it| it.lease != 0)?;
        Some(KeyValue { lease: self.id(old.lease), ..old }.encode_to_vec())
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn no_recovery_gives_a_lease_an_earlier_id_or_none() {
        let old = [1, 2, -1, i64::MAX, i64::MIN];
        let mut seen = BTreeSet::from(old);
        for ids in [1_000_000_002, 1_000_000_003, 2_000_000_002].map(LeaseIds::after_bump_to) {
            assert!(old.iter().all(|id| seen.insert(ids.id(*id))));
            assert_eq!([ids.id(0), ids.id(ids.mask)], [0, ids.mask]);
        }
    }
}
