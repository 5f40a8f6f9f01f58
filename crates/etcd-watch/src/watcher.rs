//! One watcher, and which events it gets.

use std::sync::Arc;

use bytes::Bytes;
use etcd_mvcc::KeyRange;

use crate::filter::Filter;

/// Which events a watcher gets.
#[derive(Debug, Clone)]
pub struct Interest {
    /// The keys.
    pub range: KeyRange,
    /// The first revision, in the past or the future; 0 is the next one.
    pub start_revision: i64,
    /// Kinds of events that are left out.
    pub filter: Filter,
}

/// A watcher as the hub knows it.
#[derive(Debug)]
pub(crate) struct Watcher {
    pub(crate) id: i64,
    pub(crate) range: KeyRange,
    pub(crate) filter: Filter,
    /// The requested start revision; 0 means the next revision.
    pub(crate) start_revision: i64,
}

/// A watcher that is not in the hub, and the first revision that it has not received. It reads history
/// until it has caught up.
#[derive(Debug, Clone)]
pub(crate) struct Unsynced {
    pub(crate) watcher: Arc<Watcher>,
    pub(crate) next: i64,
}

impl Watcher {
    pub(crate) fn new(id: i64, interest: Interest) -> Arc<Watcher> {
        let Interest { range, start_revision, filter } = interest;
        let range = deep_copy(&range);
        Arc::new(Watcher { id, range, filter, start_revision })
    }
}

/// Copies the range: a watcher that lives for days must not keep the buffer of the request that created
/// it.
fn deep_copy(range: &KeyRange) -> KeyRange {
    let deep_copy = |key: &Bytes| Bytes::copy_from_slice(key);
    match range {
        KeyRange::One(key) => KeyRange::One(deep_copy(key)),
        KeyRange::From(start) => KeyRange::From(deep_copy(start)),
        KeyRange::Span(start, end) => KeyRange::Span(deep_copy(start), deep_copy(end)),
    }
}
