//! What the clients have sent and received.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Instant;

use bytes::Bytes;
use etcd_proto::mvccpb::KeyValue;

use super::event_log::EventLog;
use super::violation::Violation;

/// The range of the keys that [`Request`]s use. Leases and locks have keys outside of it.
pub(super) const KEYS: (&str, &str) = ("key/", "key0");

/// A request. No two have the same value, so a value identifies its request.
#[derive(Debug, Clone)]
pub(super) enum Request {
    Put {
        key: Bytes,
        value: Bytes,
    },
    Delete {
        key: Bytes,
    },
    /// Puts the value at both keys if the first one has this modification revision.
    Txn {
        keys: [Bytes; 2],
        mod_revision: i64,
        value: Bytes,
    },
    /// Reads all keys.
    Range {
        is_serializable: bool,
    },
}

#[derive(Debug, Clone)]
pub(super) struct Response {
    pub(super) received: Instant,
    pub(super) revision: i64,
    /// False for a range, a delete of a missing key, and a txn whose comparison fails.
    pub(super) has_written: bool,
    /// The result of a range.
    pub(super) kvs: Vec<KeyValue>,
}

#[derive(Debug, Clone)]
pub(super) struct Operation {
    pub(super) member: usize,
    pub(super) sent: Instant,
    pub(super) request: Request,
    /// `None` after an error or a timeout: the request may take effect at any later time, or never.
    pub(super) response: Option<Response>,
}

#[derive(Default)]
pub(super) struct History {
    /// In the order in which they ended.
    pub(super) operations: Vec<Operation>,
    pub(super) events: EventLog,
    /// By the key of each lease: until when its confirmed renewals guarantee it.
    pub(super) leases: HashMap<Bytes, Instant>,
    /// How often a lock was granted and checked.
    pub(super) locks: usize,
    /// The greatest revision that a compaction was requested for.
    pub(super) compacted: i64,
    /// The next revision that each watcher expects.
    pub(super) watchers: Vec<i64>,
    /// Progress notifications beyond those that their streams had asked for.
    pub(super) pushes: usize,
    /// The first violation that a client has found by itself.
    pub(super) violation: Option<Violation>,
    /// Tells the clients to send no more requests.
    pub(super) is_closed: bool,
}

/// The history that all clients add to. Clones share it.
#[derive(Clone, Default)]
pub(super) struct SharedHistory(Arc<Mutex<History>>);

impl SharedHistory {
    pub(super) fn lock(&self) -> MutexGuard<'_, History> {
        self.0.lock().expect("no client panics")
    }

    pub(super) fn is_open(&self) -> bool {
        !self.lock().is_closed
    }

    /// Keeps the first violation.
    pub(super) fn report(&self, checked: Result<(), Violation>) {
        if let Err(violation) = checked {
            self.lock().violation.get_or_insert(violation);
        }
    }

    /// The first violation that was reported.
    pub(super) fn check(&self) -> Result<(), Violation> {
        self.lock().violation.clone().map_or(Ok(()), Err)
    }
}
