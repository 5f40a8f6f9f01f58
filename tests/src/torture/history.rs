//! What the clients have sent and received.

use std::collections::{BTreeMap, HashMap};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, Instant};

use bytes::Bytes;
use etcd_proto::mvccpb::KeyValue;
use tokio::time::sleep;

use super::access::Visit;
use super::event_log::EventLog;
use super::pace::Pace;
use super::versions::Versions;
use super::violation::Violation;

/// The range of the keys that [`Request`]s use. Leases and locks have keys outside of it.
pub(super) const KEYS: (&str, &str) = ("key/", "key0");
/// How often a client looks whether the event log has reached the revision of its response.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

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

/// What the client of a tenant has done.
#[derive(Debug, Default)]
pub(super) struct Keyspace {
    /// The greatest revision that it has requested a compaction for.
    pub(super) floor: i64,
    /// The last lease that it was granted.
    pub(super) lease: Option<i64>,
}

#[derive(Default)]
pub(super) struct History {
    /// In the order in which they ended.
    pub(super) operations: Vec<Operation>,
    pub(super) events: EventLog,
    /// It follows `events` only in [`SharedHistory::once_known`].
    pub(super) versions: Versions,
    /// By the key of each lease: until when its grant and its confirmed renewals guarantee it.
    pub(super) leases: HashMap<Bytes, Instant>,
    /// How often a lock was granted and checked.
    pub(super) locks: usize,
    /// The guests whose visits have ended.
    pub(super) visits: Vec<Visit>,
    /// By their prefixes.
    pub(super) keyspaces: BTreeMap<&'static str, Keyspace>,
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

/// The history that all clients add to, and their pace. Clones share both.
#[derive(Clone, Default)]
pub(super) struct SharedHistory {
    history: Arc<Mutex<History>>,
    pub(super) pace: Pace,
}

impl SharedHistory {
    pub(super) fn lock(&self) -> MutexGuard<'_, History> {
        self.history.lock().expect("no client panics")
    }

    pub(super) fn is_open(&self) -> bool {
        !self.lock().is_closed
    }

    /// A client notes it before a request. If it differs after the response, a recovery may have taken anything back.
    pub(super) fn epoch(&self) -> usize {
        self.lock().events.epoch()
    }

    /// Waits until the event log and the versions have `revision`, and looks at them. `None` once `epoch` has ended.
    pub(super) async fn once_known<T>(
        &self,
        epoch: usize,
        revision: i64,
        look: impl FnOnce(&History) -> T,
    ) -> Option<T> {
        loop {
            {
                let history = &mut *self.lock();
                if history.events.epoch() != epoch {
                    return None;
                }
                if history.versions.catch_up(&history.events).is_some_and(|last| last >= revision) {
                    return Some(look(history));
                }
            }
            sleep(POLL_INTERVAL).await;
        }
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
