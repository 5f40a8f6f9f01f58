//! The leader priorities of the members. Each tells its own in its responses to heartbeats.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};

use bytes::Bytes;
use parking_lot::Mutex;

/// The priority of a member that tells none.
const DEFAULT: u32 = 1;
/// The first byte of a `context` that has a priority.
const TAG: u8 = 2;

pub(crate) struct Priorities {
    own: AtomicU32,
    others: Mutex<BTreeMap<u64, u32>>,
}

impl Priorities {
    pub(crate) fn new() -> Priorities {
        Priorities { own: AtomicU32::new(DEFAULT), others: Mutex::default() }
    }

    pub(crate) fn own(&self) -> u32 {
        self.own.load(Relaxed)
    }

    pub(crate) fn set_own(&self, priority: u32) {
        self.own.store(priority, Relaxed);
    }

    pub(crate) fn of(&self, member: u64) -> u32 {
        self.others.lock().get(&member).copied().unwrap_or(DEFAULT)
    }

    /// The `context` of a heartbeat's response.
    pub(crate) fn to_wire(priority: u32) -> Bytes {
        match priority {
            DEFAULT => Bytes::new(),
            _ => [TAG].into_iter().chain(priority.to_be_bytes()).collect(),
        }
    }

    /// Notes the `context` of another member's response.
    pub(crate) fn record(&self, member: u64, context: &[u8]) {
        match *context {
            [TAG, a, b, c, d, ..] => {
                self.others.lock().insert(member, u32::from_be_bytes([a, b, c, d]))
            }
            _ => self.others.lock().remove(&member),
        };
    }

    pub(crate) fn retain(&self, is_member: impl Fn(&u64) -> bool) {
        self.others.lock().retain(|id, _| is_member(id));
    }
}
