//! The store's own history: the events of every revision, as the watchers report them.

use std::collections::BTreeMap;
use std::time::Instant;

use bytes::Bytes;
use etcd_proto::mvccpb::KeyValue;

use super::violation::{Property, Violation};

/// The revision of the first write.
pub(super) const FIRST_REVISION: i64 = 2;

/// The keys and values at one revision.
pub(super) type State = BTreeMap<Bytes, KeyValue>;

/// The events of one revision.
pub(super) struct Revision {
    /// A deleted key has version zero.
    pub(super) events: Vec<KeyValue>,
    /// When the first watcher received them.
    pub(super) received: Instant,
}

/// All revisions from the first one on, without a gap.
#[derive(Default)]
pub(super) struct EventLog {
    revisions: Vec<Revision>,
}

impl EventLog {
    /// The last known revision.
    pub(super) fn last(&self) -> i64 {
        FIRST_REVISION - 1 + self.revisions.len() as i64
    }

    /// Appends the next revision, or compares a known one with what another watcher has reported.
    pub(super) fn insert(&mut self, revision: i64, events: Vec<KeyValue>) -> Result<(), Violation> {
        if revision == self.last() + 1 {
            self.revisions.push(Revision { events, received: Instant::now() });
            return Ok(());
        }
        let known = &self.revisions[(revision - FIRST_REVISION) as usize].events;
        Property::Agreement.require(*known == events, || {
            format!("revision {revision} is both {known:?} and {events:?}")
        })
    }

    /// The revisions in order, with their numbers.
    pub(super) fn iter(&self) -> impl Iterator<Item = (i64, &Revision)> {
        (FIRST_REVISION..).zip(&self.revisions)
    }
}

impl Revision {
    /// Changes the state before this revision into the state after it.
    pub(super) fn apply(&self, state: &mut State) {
        for event in &self.events {
            match event.version {
                0 => state.remove(&event.key),
                _ => state.insert(event.key.clone(), event.clone()),
            };
        }
    }
}
