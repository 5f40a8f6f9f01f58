//! Checks reads and watches of some keys: each must equal the event log, cut to those keys.

use std::ops::RangeInclusive;

use bytes::Bytes;
use etcd_proto::mvccpb::{Event, KeyValue};

use super::history::History;
use super::violation::{Property, Violation, first_difference};
use crate::client::prefix_end;

/// The keyspace of root, which sees the real keys.
pub(super) const ROOT_KEYSPACE: &str = "";

/// The keys that a client asks for.
#[derive(Debug, Clone)]
pub(super) struct View {
    keyspace: &'static str,
    /// Their real prefix, which begins with the keyspace.
    prefix: String,
}

impl View {
    /// `keys` is empty for all keys, ends with a slash for a prefix, and is else one key, with which no other begins.
    pub(super) fn new(keyspace: &'static str, keys: &str) -> View {
        View { keyspace, prefix: format!("{keyspace}{keys}") }
    }

    /// The `key` and the `range_end` of a request.
    pub(super) fn range(&self) -> (Bytes, Bytes) {
        match &self.prefix[self.keyspace.len()..] {
            "" => ("\0".into(), "\0".into()),
            keys if keys.ends_with('/') => (keys.to_owned().into(), prefix_end(keys)),
            key => (key.to_owned().into(), Bytes::new()),
        }
    }

    /// Checks the result of a read at `revision`.
    pub(super) fn check_list(
        &self,
        history: &History,
        revision: i64,
        kvs: &[KeyValue],
    ) -> Result<(), Violation> {
        let listed = history.versions.list(self.prefix.as_bytes(), revision);
        let expected = listed.into_iter().map(|kv| self.cut(kv));
        let Some(difference) = first_difference(kvs.iter().cloned(), expected) else {
            return Ok(());
        };
        let evidence = format!("a read of {self:?} at revision {revision} has {difference}");
        Err(self.property(Property::ResponseMatchesHistory).violated(evidence))
    }

    /// Checks that a watcher has got exactly the events of these revisions. An event may lack its previous value:
    /// as in etcd, a member leaves out one that it cannot read, and the client can tell that from the version.
    pub(super) fn check_events(
        &self,
        history: &History,
        revisions: RangeInclusive<i64>,
        events: &[Event],
    ) -> Result<(), Violation> {
        let violated = |evidence: String| {
            let evidence = format!("a watcher of {self:?} in revisions {revisions:?} {evidence}");
            self.property(Property::WatchOrder).violated(evidence)
        };
        let mut expected = Vec::new();
        for number in revisions.clone() {
            let revision = history.events.get(number);
            let revision = revision.ok_or_else(|| violated("has passed a recovery".to_owned()))?;
            let is_watched = |kv: &&KeyValue| kv.key.starts_with(self.prefix.as_bytes());
            expected.extend(revision.events.iter().filter(is_watched));
        }
        let found = events.iter().map(|event| event.kv.clone().unwrap_or_default());
        if let Some(difference) = first_difference(found, expected.iter().map(|kv| self.cut(kv))) {
            return Err(violated(format!("gets {difference}")));
        }
        for (event, real) in events.iter().zip(expected).filter(|(it, _)| it.prev_kv.is_some()) {
            let previous = history.versions.get(&real.key, real.mod_revision - 1);
            let previous = previous.map(|kv| self.cut(kv));
            if let Some(difference) = first_difference(event.prev_kv.clone(), previous) {
                return Err(violated(format!("gets as a previous value {difference}")));
            }
        }
        Ok(())
    }

    /// Checks a refusal of `revision` because of a compaction at `compacted`: root or this tenant must have asked for it.
    pub(super) fn check_compacted(
        &self,
        history: &History,
        revision: i64,
        compacted: i64,
    ) -> Result<(), Violation> {
        let floor = history.keyspaces.get(self.keyspace).map_or(0, |keyspace| keyspace.floor);
        let requested = history.compacted.max(floor);
        let is_right = revision < compacted && compacted <= requested;
        self.property(Property::WatchOrder).require(is_right, || {
            format!(
                "{self:?} at revision {revision} is compacted up to {compacted}, and the last \
                 compaction is at {requested}"
            )
        })
    }

    /// A real key as the client sees it.
    fn cut(&self, kv: &KeyValue) -> KeyValue {
        KeyValue { key: kv.key.slice(self.keyspace.len()..), ..kv.clone() }
    }

    fn property(&self, of_root: Property) -> Property {
        if self.keyspace == ROOT_KEYSPACE { of_root } else { Property::Isolation }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::torture::history::Keyspace;

    fn kv(key: &'static str, mod_revision: i64, version: i64) -> KeyValue {
        KeyValue { key: key.into(), mod_revision, version, ..KeyValue::default() }
    }

    fn event(kv: KeyValue, prev_kv: Option<KeyValue>) -> Event {
        Event { kv: Some(kv), prev_kv, ..Event::default() }
    }

    /// The key `k` of the keyspace `a/` is put at revisions 2 and 4, and deleted at 5. That of `b/` is put at 3.
    fn history() -> History {
        let mut history = History::default();
        for kv in [kv("a/k", 2, 1), kv("b/k", 3, 1), kv("a/k", 4, 2), kv("a/k", 5, 0)] {
            history.events.insert(kv.mod_revision, vec![kv]).expect("the next revision");
        }
        assert_eq!(history.versions.catch_up(&history.events), Some(5));
        history
    }

    fn property(checked: Result<(), Violation>) -> Option<Property> {
        checked.err().map(|violation| violation.property)
    }

    #[test]
    fn a_read_has_the_live_keys_of_its_keyspace_and_revision() {
        let history = history();
        let view = View::new("a/", "");
        let check = |revision, kvs: &[KeyValue]| property(view.check_list(&history, revision, kvs));
        assert_eq!(check(3, &[kv("k", 2, 1)]), None);
        assert_eq!(check(5, &[]), None);
        assert_eq!(check(3, &[]), Some(Property::Isolation), "a lost key");
        assert_eq!(check(3, &[kv("k", 3, 1)]), Some(Property::Isolation), "the other's key");
        assert_eq!(check(3, &[kv("a/k", 2, 1)]), Some(Property::Isolation), "the real key");
        assert_eq!(check(5, &[kv("k", 4, 2)]), Some(Property::Isolation), "a deleted key");
    }

    #[test]
    fn a_watcher_gets_each_event_of_its_keys_with_the_right_previous_value_or_none() {
        let history = history();
        let view = View::new(ROOT_KEYSPACE, "a/k");
        let check = |span, events: &[Event]| property(view.check_events(&history, span, events));
        let second = |previous| event(kv("a/k", 4, 2), previous);
        assert_eq!(check(3..=3, &[]), None);
        assert_eq!(check(3..=4, &[second(None)]), None);
        assert_eq!(check(3..=4, &[second(Some(kv("a/k", 2, 1)))]), None);
        let wrong = Some(Property::WatchOrder);
        assert_eq!(check(2..=4, &[second(None)]), wrong, "a skipped event");
        assert_eq!(check(3..=4, &[]), wrong, "early progress");
        assert_eq!(check(4..=4, &[second(None), second(None)]), wrong, "a repeated event");
        assert_eq!(check(4..=4, &[second(Some(kv("a/k", 4, 2)))]), wrong, "its own value");
    }

    #[test]
    fn a_recovery_replaces_the_keys_and_no_watcher_passes_it() {
        let mut history = history();
        history.events.begin_epoch(100);
        assert_eq!(history.versions.catch_up(&history.events), None);
        history.events.set_restored([("a/k".into(), kv("a/k", 2, 1))].into());
        assert_eq!(history.versions.catch_up(&history.events), Some(100));
        let view = View::new(ROOT_KEYSPACE, "");
        assert_eq!(property(view.check_list(&history, 100, &[kv("a/k", 2, 1)])), None);
        assert_eq!(property(view.check_events(&history, 100..=100, &[])), None);
        assert_eq!(property(view.check_events(&history, 6..=100, &[])), Some(Property::WatchOrder));
    }

    #[test]
    fn a_floor_compacts_only_its_own_keyspace() {
        let mut history = history();
        history.compacted = 3;
        history.keyspaces.insert("a/", Keyspace { floor: 5, ..Keyspace::default() });
        let check = |keyspace, revision, compacted| {
            property(View::new(keyspace, "").check_compacted(&history, revision, compacted))
        };
        assert_eq!(check("a/", 4, 5), None);
        assert_eq!(check("b/", 2, 3), None);
        assert_eq!(check("b/", 4, 5), Some(Property::Isolation));
        assert_eq!(check(ROOT_KEYSPACE, 3, 3), Some(Property::WatchOrder));
    }
}
