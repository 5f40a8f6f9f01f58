//! Checks the revisions and the keys with which a cluster goes on after a recovery.

use std::collections::BTreeSet;

use etcd_proto::mvccpb::KeyValue;

use super::event_log::{EventLog, State};
use super::linearizability::is_requested;
use super::violation::{Property, Violation};

/// A txn of the clients puts two keys.
const MAX_KEYS_PER_REQUEST: i64 = 2;

/// What etcdutl says of the data that it has written.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Recovered {
    /// The last revision of the copy that was recovered.
    pub(super) kept: i64,
    /// The revision from which the cluster goes on. It is above `kept` after a bump.
    pub(super) revision: i64,
}

impl Recovered {
    pub(super) fn is_bumped(self) -> bool {
        self.revision > self.kept
    }

    /// Checks that no later write gets a revision up to `seen`, which is the highest that a client knows.
    pub(super) fn check_revisions(self, seen: i64) -> Result<(), Violation> {
        let is_unused = if self.is_bumped() { self.revision > seen } else { self.revision >= seen };
        Property::NoReuse.require(is_unused, || {
            format!("clients have seen revision {seen}, and the cluster goes on from {self:?}")
        })
    }

    /// Compares the keys that the cluster has `found` after a bump with the event log.
    ///
    /// The copy has the cluster's history up to `committed`. Beyond that, a forced member keeps the entries of its log
    /// that the others may have overwritten. The log too may end before `kept`. So later changes are only counted.
    pub(super) fn check_keys(
        self,
        committed: i64,
        found: &State,
        events: &EventLog,
    ) -> Result<(), Violation> {
        let known = events.last_until(committed.min(self.kept));
        let expected = events.state_at(known).expect("the states of earlier epochs are known");
        let unknown_revisions = self.kept - known;
        let mut changed_by_requests = 0;
        for key in BTreeSet::from_iter(expected.keys().chain(found.keys())) {
            let (old, new) = (expected.get(key), found.get(key));
            let evidence = || format!("{self:?} has {new:?}, and revision {known} had {old:?}");
            if let Some((old, new)) = old.zip(new).filter(|(old, new)| is_same_write(old, new)) {
                Property::NoReuse.require(old.lease == 0 || old.lease != new.lease, evidence)?;
                continue;
            }
            let may_be_later =
                unknown_revisions > 0 && new.is_none_or(|it| it.mod_revision > known);
            Property::Restorable.require(may_be_later, evidence)?;
            changed_by_requests += i64::from(is_requested(key));
        }
        let is_explained = changed_by_requests <= unknown_revisions * MAX_KEYS_PER_REQUEST;
        Property::Restorable.require(is_explained, || {
            format!("{self:?} differs from revision {known} in {changed_by_requests} keys")
        })
    }
}

/// A bump gives a leased key another lease, and may put it again for that.
fn is_same_write(old: &KeyValue, new: &KeyValue) -> bool {
    if old.lease == 0 || new.lease == 0 {
        return old == new;
    }
    let as_before = KeyValue { lease: old.lease, mod_revision: old.mod_revision, ..new.clone() };
    new.mod_revision >= old.mod_revision && as_before == *old
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A key, its modification revision, and its lease.
    type Key = (&'static str, i64, i64);

    const WRITES: [Key; 4] = [("key/a", 2, 0), ("key/b", 3, 0), ("key/c", 4, 0), ("lock", 5, 7)];

    fn key_value((key, mod_revision, lease): Key) -> KeyValue {
        KeyValue { key: key.into(), mod_revision, lease, version: 1, ..KeyValue::default() }
    }

    fn check_keys(committed: i64, kept: i64, found: &[Key]) -> Result<(), Property> {
        let mut events = EventLog::default();
        for write in WRITES {
            events.insert(write.1, vec![key_value(write)]).unwrap();
        }
        let found = found.iter().map(|key| (key.0.into(), key_value(*key))).collect();
        let recovered = Recovered { kept, revision: 100 };
        recovered.check_keys(committed, &found, &events).map_err(|violation| violation.property)
    }

    #[test]
    fn only_a_copy_with_all_that_clients_have_seen_may_go_on_without_a_bump() {
        let is_right = |kept, revision| Recovered { kept, revision }.check_revisions(9).is_ok();
        assert!(is_right(9, 9) && is_right(10, 10) && is_right(5, 10));
        assert!(!is_right(8, 8) && !is_right(5, 9));
    }

    #[test]
    fn a_known_revision_comes_back_exactly_but_for_its_lease_ids() {
        let [a, b, c, lock] = WRITES;
        assert_eq!(check_keys(3, 3, &[a, b]), Ok(()));
        assert_eq!(check_keys(5, 5, &[a, b, c, ("lock", 99, 8)]), Ok(()));
        assert_eq!(check_keys(3, 3, &[a]), Err(Property::Restorable));
        assert_eq!(check_keys(3, 3, &[a, b, c]), Err(Property::Restorable));
        assert_eq!(check_keys(5, 5, &[a, b, c, ("lock", 5, 0)]), Err(Property::Restorable));
        assert_eq!(check_keys(5, 5, &[a, b, c, lock]), Err(Property::NoReuse));
    }

    #[test]
    fn a_forced_member_may_have_other_writes_only_after_those_that_were_committed() {
        let [a, b, ..] = WRITES;
        assert_eq!(check_keys(3, 4, &[a, b, ("key/d", 4, 0)]), Ok(()));
        assert_eq!(check_keys(3, 4, &[a]), Ok(()), "a delete");
        assert_eq!(check_keys(3, 4, &[a, ("key/b", 2, 0)]), Err(Property::Restorable));
        assert_eq!(check_keys(4, 5, &[]), Err(Property::Restorable));
    }
}
