//! The stored rows of leases. Without an owner, they are byte for byte those of etcd.

use std::collections::BTreeMap;
use std::ops::ControlFlow;

use etcd_proto::leasepb;
use etcd_storage::{Batch, Storage, Table};
use prost::Message as _;

use crate::Error;
use crate::owners::Owners;
use crate::state::Lease;

/// Adds the row of a lease to a batch.
pub(crate) fn put(batch: &mut Batch, id: i64, lease: &Lease, owners: &Owners) {
    let row = leasepb::Lease {
        id,
        ttl: lease.ttl_seconds,
        remaining_ttl: lease.remaining_seconds,
        owner: owners.of(id).map(ToString::to_string).unwrap_or_default(),
    };
    batch.put(Table::Lease, &id.to_be_bytes(), &row.encode_to_vec());
}

/// Adds the deletion of the row of a lease to a batch.
pub(crate) fn delete(batch: &mut Batch, id: i64) {
    batch.delete(Table::Lease, &id.to_be_bytes());
}

/// Reads all leases and their owners, without their keys.
pub(crate) fn load(storage: &Storage) -> Result<(BTreeMap<i64, Lease>, Owners), Error> {
    let mut leases = BTreeMap::new();
    let mut owners = Owners::default();
    let mut failure = Ok(());
    storage.scan(Table::Lease, &[]..&[], |key, value| match leasepb::Lease::decode(value) {
        Ok(row) if row.id.to_be_bytes() == *key => {
            leases.insert(row.id, Lease::loaded(row.ttl, row.remaining_ttl));
            if !row.owner.is_empty() {
                owners.insert(row.id, &row.owner);
            }
            ControlFlow::Continue(())
        }
        Ok(row) => {
            failure = Err(Error::Damaged(format!("lease {:x} has key {key:02x?}", row.id)));
            ControlFlow::Break(())
        }
        Err(error) => {
            failure = Err(Error::Damaged(error.to_string()));
            ControlFlow::Break(())
        }
    })?;
    failure.map(|()| (leases, owners))
}
