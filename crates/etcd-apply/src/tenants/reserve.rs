//! How far a write may take a prefix beyond its quota, so that a full prefix can recover.

use etcd_proto::etcdserverpb::{PrefixLimit, PutRequest};

/// New keys with a lease may exceed a quota by the quota divided by this.
const LEASED_DIVISOR: i64 = 20;
/// Updates may exceed a quota by the quota divided by this.
const UPDATE_DIVISOR: i64 = 10;
/// New keys with a lease may always exceed `max-keys` by this many.
const MIN_LEASED_KEYS: i64 = 10;
/// The most bytes that the key and the value of a lock have together.
const LOCK_BYTES: i64 = 256;

/// The reserve that a put may use, the smallest first. A txn may use the smallest of those of its puts.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Reserve {
    /// For a new key without a lease.
    None,
    /// For a new key with a lease.
    Leased,
    /// For an existing key. Kubernetes deletes an object by first adding a timestamp to it.
    Update,
    /// For a small new key with a lease, as locks and elections need. No other write can use it up.
    Lock,
}

impl Reserve {
    pub(crate) fn of_new_key(put: &PutRequest) -> Reserve {
        match put.lease {
            0 => Reserve::None,
            _ if (put.key.len() + put.value.len()) as i64 <= LOCK_BYTES => Reserve::Lock,
            _ => Reserve::Leased,
        }
    }

    /// By how many keys a prefix may exceed `max-keys`. An update adds none, but may share a txn with a lock.
    pub(crate) fn keys(self, limit: &PrefixLimit) -> i64 {
        match self {
            Reserve::None => 0,
            _ => (limit.max_keys / LEASED_DIVISOR).max(MIN_LEASED_KEYS),
        }
    }

    /// By how many bytes a prefix may exceed `max-bytes`.
    pub(crate) fn bytes(self, limit: &PrefixLimit) -> i64 {
        match self {
            Reserve::None => 0,
            Reserve::Leased => limit.max_bytes / LEASED_DIVISOR,
            Reserve::Update => limit.max_bytes / UPDATE_DIVISOR,
            Reserve::Lock => {
                let for_locks = Reserve::Leased.bytes(limit).max(MIN_LEASED_KEYS * LOCK_BYTES);
                Reserve::Update.bytes(limit) + for_locks
            }
        }
    }
}
