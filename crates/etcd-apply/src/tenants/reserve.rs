//! How far a write may take a prefix beyond its quota, so that a full prefix can recover.

use etcd_proto::etcdserverpb::{PrefixLimit, PutRequest};

/// New keys with a lease may exceed a quota by the quota divided by this.
const LEASED_DIVISOR: i64 = 20;
/// Updates may exceed a quota by the quota divided by this.
const UPDATE_DIVISOR: i64 = 10;
/// New keys with a lease may always exceed `max-keys` by this many.
const MIN_LEASED_KEYS: i64 = 10;

/// The reserve that a put may use, the smallest first. A txn may use the smallest of those of its puts.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Reserve {
    /// For a new key without a lease.
    None,
    /// For a new key with a lease, as locks and elections need.
    Leased,
    /// For an existing key. Kubernetes deletes an object by first adding a timestamp to it.
    Update,
}

impl Reserve {
    pub(crate) fn of_new_key(put: &PutRequest) -> Reserve {
        if put.lease == 0 { Reserve::None } else { Reserve::Leased }
    }

    /// By how many keys a prefix may exceed `max-keys`. An update adds none.
    pub(crate) fn keys(self, limit: &PrefixLimit) -> i64 {
        match self {
            Reserve::None | Reserve::Update => 0,
            Reserve::Leased => (limit.max_keys / LEASED_DIVISOR).max(MIN_LEASED_KEYS),
        }
    }

    /// By how many bytes a prefix may exceed `max-bytes`.
    pub(crate) fn bytes(self, limit: &PrefixLimit) -> i64 {
        match self {
            Reserve::None => 0,
            Reserve::Leased => limit.max_bytes / LEASED_DIVISOR,
            Reserve::Update => limit.max_bytes / UPDATE_DIVISOR,
        }
    }
}
