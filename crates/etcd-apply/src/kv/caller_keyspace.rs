//! What a keyspace changes for the writes of its users.

use bytes::Bytes;
use etcd_auth::{Identity, Store, lease_owner};
use etcd_lease::Lessor;
use etcd_namespace::prefix_end;

use crate::kv::plan::Bounds;

/// The keyspace for which a command was translated.
#[derive(Debug)]
pub(crate) struct CallerKeyspace {
    lessor: Lessor,
    lease_owner: String,
    floor: i64,
    end: Bytes,
}

impl CallerKeyspace {
    /// `None` for a caller without a keyspace.
    pub(crate) fn of(caller: &Identity, store: &Store, lessor: &Lessor) -> Option<CallerKeyspace> {
        (!caller.keyspace.is_empty()).then(|| CallerKeyspace {
            lessor: lessor.clone(),
            lease_owner: lease_owner(&caller.keyspace),
            floor: store.floor(caller),
            end: prefix_end(caller.keyspace.as_bytes()),
        })
    }

    /// Whether a lease exists for the caller. Those of other owners do not.
    pub(crate) fn has_lease(&self, id: i64) -> bool {
        self.lessor.owner(id).is_some_and(|owner| *owner == *self.lease_owner)
    }

    pub(crate) fn bounds(&self) -> Bounds<'_> {
        Bounds { floor: self.floor, open_end: &self.end }
    }
}
