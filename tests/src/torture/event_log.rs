//! The store's own history: the events of every revision, as the watchers report them.
//!
//! A recovery that may lose writes *bumps* the revision above all that were used, and so begins an
//! *epoch*. Revisions never repeat, so one log holds all epochs. An epoch has no gap, but its last
//! revisions may have reached no watcher before the cluster was lost.

use std::collections::BTreeMap;
use std::time::Instant;

use bytes::Bytes;
use etcd_proto::mvccpb::KeyValue;

use super::violation::{Property, Violation};

/// The revision of the first write.
pub(super) const FIRST_REVISION: i64 = 2;
/// The revision of a new cluster.
const EMPTY_REVISION: i64 = FIRST_REVISION - 1;

/// The keys and values at one revision.
pub(super) type State = BTreeMap<Bytes, KeyValue>;

/// The events of one revision.
pub(super) struct Revision {
    /// A deleted key has version zero. A bump has no events.
    pub(super) events: Vec<KeyValue>,
    /// When the first watcher received them.
    pub(super) received: Instant,
    /// For a bump, the state that the recovery has brought back.
    restored: Option<State>,
}

/// All known revisions.
#[derive(Default)]
pub(super) struct EventLog {
    revisions: BTreeMap<i64, Revision>,
    /// The first revision of each epoch but the first, in order.
    bumps: Vec<i64>,
    /// The last bump, until its state is known.
    unread_bump: Option<i64>,
}

impl EventLog {
    /// The last known revision.
    pub(super) fn last(&self) -> i64 {
        self.last_until(i64::MAX)
    }

    /// The last known revision that is not above `revision`.
    pub(super) fn last_until(&self, revision: i64) -> i64 {
        self.revisions.range(..=revision).next_back().map_or(EMPTY_REVISION, |(number, _)| *number)
    }

    /// The known revision that lies `distance` known ones before `revision`, or else the first.
    pub(super) fn before(&self, revision: i64, distance: usize) -> i64 {
        let earlier = self.revisions.range(..=revision).nth_back(distance);
        earlier.map_or(FIRST_REVISION, |(number, _)| *number)
    }

    /// The greatest revision whose compaction takes nothing away that this log still needs.
    pub(super) fn compactable(&self) -> i64 {
        self.unread_bump.unwrap_or_else(|| self.last())
    }

    /// The revision of the first event that a watcher gets if it starts at `revision`.
    pub(super) fn first_event_from(&self, revision: i64) -> i64 {
        revision + i64::from(self.bumps.contains(&revision))
    }

    /// How many recoveries have bumped the revision. It rises while no member runs, so a request
    /// that is sent and answered in one epoch was served by that epoch's cluster.
    pub(super) fn epoch(&self) -> usize {
        self.bumps.len()
    }

    /// Whether a cluster may have been lost before any watcher got this revision from it.
    pub(super) fn is_lost(&self, revision: i64) -> bool {
        let is_in_ended_epoch = self.bumps.last().is_some_and(|bump| revision < *bump);
        is_in_ended_epoch && revision > self.last_until(revision)
    }

    pub(super) fn get(&self, revision: i64) -> Option<&Revision> {
        self.revisions.get(&revision)
    }

    /// The revisions in order, with their numbers.
    pub(super) fn iter(&self) -> impl Iterator<Item = (i64, &Revision)> {
        self.revisions.iter().map(|(number, revision)| (*number, revision))
    }

    /// Replays the epoch of a revision up to it. `None` if the log does not know that state.
    pub(super) fn state_at(&self, revision: i64) -> Option<State> {
        let is_unread = self.unread_bump.is_some_and(|bump| bump <= revision);
        if is_unread || self.last_until(revision) != revision {
            return None;
        }
        let bump = self.bumps.iter().copied().rfind(|bump| *bump <= revision);
        let mut state = State::new();
        for (_, earlier) in self.revisions.range(bump.unwrap_or(EMPTY_REVISION)..=revision) {
            earlier.apply(&mut state);
        }
        Some(state)
    }

    /// Appends the next revision of an epoch, or compares a known one with what another watcher has
    /// reported. A slow watcher may still add to an epoch that has ended.
    pub(super) fn insert(&mut self, revision: i64, events: Vec<KeyValue>) -> Result<(), Violation> {
        if let Some(Revision { events: known, .. }) = self.get(revision) {
            return Property::Agreement.require(*known == events, || {
                format!("revision {revision} is both {known:?} and {events:?}")
            });
        }
        let previous = self.last_until(revision);
        Property::WatchOrder.require(revision == previous + 1, || {
            format!("revision {revision} follows {previous}, with {events:?}")
        })?;
        let received = Instant::now();
        self.revisions.insert(revision, Revision { events, received, restored: None });
        Ok(())
    }

    /// Begins an epoch at a revision above all known ones. [`EventLog::set_restored`] must follow.
    pub(super) fn begin_epoch(&mut self, bump: i64) {
        assert!(bump > self.last() && self.unread_bump.is_none(), "epochs follow each other");
        let restored = Some(State::new());
        let revision = Revision { events: Vec::new(), received: Instant::now(), restored };
        self.revisions.insert(bump, revision);
        self.bumps.push(bump);
        self.unread_bump = Some(bump);
    }

    /// Sets the state with which the last epoch has begun.
    pub(super) fn set_restored(&mut self, state: State) {
        let revision = self.unread_bump.take().and_then(|bump| self.revisions.get_mut(&bump));
        revision.expect("an epoch has begun").restored = Some(state);
    }
}

impl Revision {
    /// Changes the state before this revision into the state after it.
    pub(super) fn apply(&self, state: &mut State) {
        if let Some(restored) = &self.restored {
            state.clone_from(restored);
        }
        for event in &self.events {
            match event.version {
                0 => state.remove(&event.key),
                _ => state.insert(event.key.clone(), event.clone()),
            };
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn put(log: &mut EventLog, revision: i64, key: &'static str) -> Result<(), Property> {
        let event =
            KeyValue { key: key.into(), version: 1, mod_revision: revision, ..Default::default() };
        log.insert(revision, vec![event]).map_err(|violation| violation.property)
    }

    fn keys_at(log: &EventLog, revision: i64) -> Option<Vec<Bytes>> {
        log.state_at(revision).map(|state| state.into_keys().collect())
    }

    /// Has the keys `a` and `b` at revisions 2 and 3, and a bump to 100.
    fn bumped_log() -> EventLog {
        let mut log = EventLog::default();
        put(&mut log, 2, "a").unwrap();
        put(&mut log, 3, "b").unwrap();
        log.begin_epoch(100);
        log
    }

    #[test]
    fn each_epoch_grows_without_a_gap() {
        let mut log = bumped_log();
        assert_eq!(put(&mut log, 102, "c"), Err(Property::WatchOrder));
        assert_eq!(put(&mut log, 100, "c"), Err(Property::Agreement));
        assert_eq!(put(&mut log, 101, "c"), Ok(()));
        assert!(log.is_lost(4));
        assert_eq!(put(&mut log, 4, "d"), Ok(()), "a slow watcher of the lost cluster");
        assert_eq!(put(&mut log, 4, "e"), Err(Property::Agreement));
        assert_eq!(
            [1, 4, 5, 100, 102].map(|it| log.is_lost(it)),
            [false, false, true, false, false]
        );
        assert_eq!([1, 2, 9].map(|distance| log.before(101, distance)), [100, 4, 2]);
    }

    #[test]
    fn an_epoch_begins_with_its_restored_state_which_no_compaction_may_take() {
        let mut log = bumped_log();
        put(&mut log, 101, "c").unwrap();
        assert_eq!((log.compactable(), keys_at(&log, 101)), (100, None));
        log.set_restored(log.state_at(2).unwrap());
        assert_eq!(log.compactable(), 101);
        assert_eq!(keys_at(&log, 101).unwrap(), ["a", "c"]);
        assert_eq!(keys_at(&log, 3).unwrap(), ["a", "b"]);
        assert_eq!(keys_at(&log, 4), None);
    }
}
