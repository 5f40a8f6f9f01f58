//! The history of one key: its changes that are not yet compacted.

use std::num::NonZeroU32;

use crate::revision::Kind;
use crate::{Revision, record};

/// The state of a live key at some revision.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct KeyState {
    /// The revision of the last put.
    pub revision: Revision,
    /// The main revision of the put that created the key, or created it again after a delete.
    pub create_revision: i64,
    /// The number of puts since the key was created.
    pub version: i64,
    /// The lease of the last put; zero for none. It is `None` for older puts, whose leases are only
    /// in their records.
    pub(crate) lease: Option<i64>,
    /// The length of the last put's record.
    pub record_bytes: u32,
}

/// A change of a key.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Change {
    /// A put; `lease` is zero for none. `bytes` is the length of its record without the create
    /// revision and the version, which only the history knows.
    Put { lease: i64, bytes: u32 },
    /// A delete.
    Tombstone,
    /// A put that is read from storage. The create revision and the version are those of its
    /// record, as earlier puts may be compacted. `bytes` is the length of the whole record.
    Load { create_revision: i64, version: i64, lease: i64, bytes: u32 },
}

/// A change in the history of a key, and what it has made obsolete.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Write {
    pub(crate) revision: Revision,
    pub(crate) kind: Kind,
    /// The length of the record that was live before it; zero if there was none, or if that is compacted.
    pub(crate) replaced_bytes: u32,
}

/// The length of a record. It is stored plus one, so that zero is free for the tag of an enum.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct RecordLen(NonZeroU32);

impl RecordLen {
    fn new(bytes: u32) -> RecordLen {
        RecordLen(NonZeroU32::MIN.saturating_add(bytes))
    }

    /// Adds the create revision and the version to the `bytes` of a [`Change::Put`].
    fn of_put(bytes: u32, create_revision: i64, version: i64) -> RecordLen {
        RecordLen::new(bytes + record::generation_bytes(create_revision, version))
    }

    fn get(self) -> u32 {
        self.0.get() - 1
    }
}

/// The changes of one key, oldest first. It is what etcd calls a `keyIndex`.
///
/// The changes form generations, as in etcd: a generation starts with the put that creates the key,
/// and ends with the tombstone that deletes it.
///
/// Most keys have a single change that is not compacted, a put. It is stored inline: that takes 40
/// bytes and no allocation.
#[derive(Debug)]
pub(crate) enum KeyHistory {
    /// A single put.
    One {
        /// `Revision::sub`.
        sub: u32,
        len: RecordLen,
        /// `Revision::main`.
        main: i64,
        create_revision: i64,
        version: i64,
        lease: i64,
    },
    /// Any other history.
    Many(Box<Changes>),
}

#[derive(Debug)]
pub(crate) struct Changes {
    /// The create revision of the oldest change, if that is a put. For later generations it is that
    /// of their first put, which is not compacted.
    create_revision: i64,
    /// The version of the oldest change.
    version: i64,
    /// The lease of the newest change.
    lease: i64,
    /// Invariant: ascending and never empty.
    revisions: Vec<KeyRevision>,
    /// Invariant: the indexes of all tombstones in `revisions`, ascending.
    tombstones: Vec<u32>,
    /// Nearly always `None`.
    jumps: Option<Box<VersionJumps>>,
}

/// The stored puts whose version is not that of the put before them plus one: their indexes in `revisions`, ascending,
/// and their versions. A recovery gives a key another lease with a put that keeps its version.
#[derive(Debug, Default)]
struct VersionJumps(Vec<(usize, i64)>);

/// The revision of a change and the length of its record, in 16 bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct KeyRevision {
    main: i64,
    sub: u32,
    /// `None` for a tombstone.
    len: Option<RecordLen>,
}

impl KeyRevision {
    fn new(revision: Revision, len: Option<RecordLen>) -> KeyRevision {
        KeyRevision { main: revision.main, sub: narrow(revision.sub), len }
    }

    fn kind(self) -> Kind {
        if self.len.is_some() { Kind::Put } else { Kind::Tombstone }
    }

    fn revision(self) -> Revision {
        Revision { main: self.main, sub: i64::from(self.sub) }
    }
}

/// Narrows `Revision::sub`: the index has 32 bits for it to save memory.
fn narrow(sub: i64) -> u32 {
    u32::try_from(sub).expect("a transaction has fewer than 2^32 changes")
}

impl KeyHistory {
    /// A history with one change.
    pub(super) fn new(revision: Revision, change: Change) -> KeyHistory {
        let (main, sub) = (revision.main, narrow(revision.sub));
        match change {
            Change::Put { lease, bytes } => {
                let len = RecordLen::of_put(bytes, main, 1);
                KeyHistory::One { main, sub, len, create_revision: main, version: 1, lease }
            }
            Change::Load { create_revision, version, lease, bytes } => {
                let len = RecordLen::new(bytes);
                KeyHistory::One { main, sub, len, create_revision, version, lease }
            }
            Change::Tombstone => KeyHistory::Many(Box::new(Changes {
                create_revision: 0,
                version: 0,
                lease: 0,
                revisions: vec![KeyRevision::new(revision, None)],
                tombstones: vec![0],
                jumps: None,
            })),
        }
    }

    /// Adds a change, which must be newer than all others.
    pub(super) fn push(&mut self, revision: Revision, change: Change) {
        let (len, lease) = match change {
            Change::Put { lease, bytes } => {
                let len = match self.newest() {
                    Some(last) => RecordLen::of_put(bytes, last.create_revision, last.version + 1),
                    None => RecordLen::of_put(bytes, revision.main, 1),
                };
                (Some(len), lease)
            }
            Change::Load { lease, bytes, .. } => (Some(RecordLen::new(bytes)), lease),
            Change::Tombstone => (None, 0),
        };
        let changes = self.make_many();
        debug_assert!(changes.last().revision() < revision, "changes come in revision order");
        if len.is_none() {
            let index = u32::try_from(changes.revisions.len());
            changes.tombstones.push(index.expect("fewer than 2^32 changes"));
        }
        changes.revisions.push(KeyRevision::new(revision, len));
        changes.lease = lease;
        if let Change::Load { version, .. } = change {
            changes.set_newest_version(version);
        }
    }

    /// The state of the key at the main revision `at`; `None` if it does not exist there.
    pub(crate) fn at(&self, at: i64) -> Option<KeyState> {
        match self {
            KeyHistory::One { main, .. } => {
                if *main <= at {
                    self.newest()
                } else {
                    None
                }
            }
            KeyHistory::Many(changes) => {
                let visible = match changes.last().main <= at {
                    true => changes.revisions.len(),
                    false => changes.revisions.partition_point(|change| change.main <= at),
                };
                changes.state(visible.checked_sub(1)?)
            }
        }
    }

    /// Like [`KeyHistory::at`], but `None` also for a key that the transaction at `at` deleted and
    /// put again. An etcd compaction at that revision looks at the generation that ended there, and
    /// keeps nothing of it.
    pub(crate) fn kept_at(&self, at: i64) -> Option<KeyState> {
        let is_recreated = match self {
            KeyHistory::One { .. } => false,
            KeyHistory::Many(changes) => {
                let tombstones = changes.tombstones.iter().rev();
                let mut mains = tombstones.map(|&index| changes.revisions[index as usize].main);
                mains.find(|&main| main <= at) == Some(at)
            }
        };
        if is_recreated { None } else { self.at(at) }
    }

    /// The state of the key after its newest change; `None` if that is a tombstone.
    pub(crate) fn newest(&self) -> Option<KeyState> {
        match self {
            &KeyHistory::One { main, sub, len, create_revision, version, lease } => {
                Some(KeyState {
                    revision: Revision { main, sub: i64::from(sub) },
                    create_revision,
                    version,
                    lease: Some(lease),
                    record_bytes: len.get(),
                })
            }
            KeyHistory::Many(changes) => changes.state(changes.revisions.len() - 1),
        }
    }

    /// The revisions of the changes from the main revision `first` on, ascending.
    pub(crate) fn revisions_from(&self, first: i64) -> impl Iterator<Item = Revision> {
        let (only, all) = match self {
            KeyHistory::One { main, sub, .. } => {
                let only = Revision { main: *main, sub: i64::from(*sub) };
                ((*main >= first).then_some(only), &[][..])
            }
            KeyHistory::Many(changes) => (None, &changes.revisions[..]),
        };
        let later = &all[all.partition_point(|change| change.main < first)..];
        only.into_iter().chain(later.iter().map(|change| change.revision()))
    }

    /// The changes from `first` on, ascending.
    pub(crate) fn writes_from(&self, first: Revision) -> impl Iterator<Item = Write> {
        let (only, all) = match self {
            KeyHistory::One { main, sub, .. } => {
                let revision = Revision { main: *main, sub: i64::from(*sub) };
                let write = Write { revision, kind: Kind::Put, replaced_bytes: 0 };
                ((revision >= first).then_some(write), &[][..])
            }
            KeyHistory::Many(changes) => (None, &changes.revisions[..]),
        };
        let later =
            (all.partition_point(|change| change.revision() < first)..all.len()).map(|at| {
                let replaced = at.checked_sub(1).and_then(|before| all[before].len);
                let replaced_bytes = replaced.map_or(0, RecordLen::get);
                Write { revision: all[at].revision(), kind: all[at].kind(), replaced_bytes }
            });
        only.into_iter().chain(later)
    }

    /// The length of the records of the puts that a change up to `at` has replaced, and that a compaction at
    /// `compacted` keeps.
    pub(crate) fn superseded_bytes(&self, compacted: i64, at: i64) -> u64 {
        let KeyHistory::Many(changes) = self else { return 0 };
        let visible = changes.revisions.partition_point(|change| change.main <= at);
        let replaced =
            changes.revisions.get(changes.first_kept(compacted)..visible.saturating_sub(1));
        let lengths = replaced.unwrap_or_default().iter().filter_map(|change| change.len);
        lengths.map(|len| u64::from(len.get())).sum()
    }

    /// The main revision of the newest change.
    pub(super) fn last_main(&self) -> i64 {
        match self {
            KeyHistory::One { main, .. } => *main,
            KeyHistory::Many(changes) => changes.last().main,
        }
    }

    /// Whether the newest change is a put.
    pub(crate) fn is_live(&self) -> bool {
        match self {
            KeyHistory::One { .. } => true,
            KeyHistory::Many(changes) => changes.last().kind() == Kind::Put,
        }
    }

    /// Whether a compaction at `compacted` keeps the change at `revision`.
    pub(crate) fn keeps(&self, compacted: i64, revision: Revision) -> bool {
        match self {
            &KeyHistory::One { main, sub, .. } => {
                revision == Revision { main, sub: i64::from(sub) }
            }
            KeyHistory::Many(changes) => changes
                .revisions
                .get(changes.first_kept(compacted))
                .is_some_and(|first| first.revision() <= revision),
        }
    }

    /// Whether a compaction at `compacted` keeps any change that is not newer. It keeps the last
    /// one, unless that is a tombstone of an earlier revision.
    pub(crate) fn keeps_any(&self, compacted: i64) -> bool {
        match self {
            KeyHistory::One { main, .. } => *main <= compacted,
            KeyHistory::Many(changes) => {
                let first = changes.revisions.get(changes.first_kept(compacted));
                first.is_some_and(|first| first.main <= compacted)
            }
        }
    }

    /// Moves the changes that no read at `revision` or later needs to `dropped`. Keeps a tombstone
    /// exactly at `revision`, as etcd does. Returns whether no change is left.
    pub(super) fn compact(&mut self, revision: i64, dropped: &mut Vec<(Revision, Kind)>) -> bool {
        let KeyHistory::Many(changes) = self else { return false };
        changes.compact(revision, dropped);
        let &[only] = &changes.revisions[..] else { return changes.revisions.is_empty() };
        if let (Some(state), KeyRevision { main, sub, len: Some(len) }) = (changes.state(0), only) {
            let (KeyState { create_revision, version, .. }, lease) = (state, changes.lease);
            *self = KeyHistory::One { sub, len, main, create_revision, version, lease };
        }
        false
    }

    fn make_many(&mut self) -> &mut Changes {
        if let &mut KeyHistory::One { main, sub, len, create_revision, version, lease } = self {
            // Few keys change more than once between two compactions.
            let mut revisions = Vec::with_capacity(2);
            revisions.push(KeyRevision { main, sub, len: Some(len) });
            let tombstones = Vec::new();
            let changes =
                Changes { create_revision, version, lease, revisions, tombstones, jumps: None };
            *self = KeyHistory::Many(Box::new(changes));
        }
        match self {
            KeyHistory::Many(changes) => changes,
            KeyHistory::One { .. } => unreachable!("just replaced"),
        }
    }
}

impl Changes {
    fn last(&self) -> KeyRevision {
        self.revisions[self.revisions.len() - 1]
    }

    /// The state of the key after the change at `index`; `None` if that is a tombstone.
    fn state(&self, index: usize) -> Option<KeyState> {
        let change = self.revisions[index];
        let record_bytes = change.len?.get();
        let earlier_tombstones = self.tombstones.partition_point(|&other| (other as usize) < index);
        let (create_revision, first, first_version) = match earlier_tombstones.checked_sub(1) {
            None => (self.create_revision, 0, self.version),
            Some(last) => {
                let first = self.tombstones[last] as usize + 1;
                (self.revisions[first].main, first, 1)
            }
        };
        let mut jumps = self.jumps.iter().flat_map(|jumps| &jumps.0).copied();
        let jump = jumps.rfind(|(at, _)| (first..=index).contains(at));
        let (base, base_version) = jump.unwrap_or((first, first_version));
        let version = base_version + (index - base) as i64;
        let lease = (index + 1 == self.revisions.len()).then_some(self.lease);
        Some(KeyState {
            revision: change.revision(),
            create_revision,
            version,
            lease,
            record_bytes,
        })
    }

    /// Gives the newest change, a put, the version that its record has. Members load different parts of a history, so
    /// they would otherwise count different versions.
    fn set_newest_version(&mut self, version: i64) {
        let newest = self.revisions.len() - 1;
        if self.state(newest).is_some_and(|counted| counted.version != version) {
            self.jumps.get_or_insert_default().0.push((newest, version));
        }
    }

    fn compact(&mut self, revision: i64, dropped: &mut Vec<(Revision, Kind)>) {
        let first = self.first_kept(revision);
        if first == 0 {
            return;
        }
        let state = if first < self.revisions.len() { self.state(first) } else { None };
        (self.create_revision, self.version) =
            state.map_or((0, 0), |state| (state.create_revision, state.version));
        let kept = self.revisions.split_off(first);
        let old = std::mem::replace(&mut self.revisions, kept);
        dropped.extend(old.into_iter().map(|change| (change.revision(), change.kind())));
        self.tombstones.retain(|&index| index as usize >= first);
        for index in &mut self.tombstones {
            *index -= u32::try_from(first).expect("fewer than 2^32 changes");
        }
        if let Some(jumps) = &mut self.jumps {
            jumps.0.retain(|(index, _)| *index >= first);
            jumps.0.iter_mut().for_each(|(index, _)| *index -= first);
        }
    }

    /// The index of the oldest change that a compaction at `revision` keeps.
    fn first_kept(&self, revision: i64) -> usize {
        let visible = self.revisions.partition_point(|change| change.main <= revision);
        let Some(mut first) = visible.checked_sub(1) else { return 0 };
        let is_tombstone = |index: usize| self.revisions[index].kind() == Kind::Tombstone;
        if is_tombstone(first) && self.revisions[first].main < revision {
            return visible;
        }
        // If one transaction deleted the key and put it again, its tombstone is at `revision` too.
        while first > 0 && is_tombstone(first - 1) && self.revisions[first - 1].main == revision {
            first -= 1;
        }
        first
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PUT: Change = Change::Put { lease: 0, bytes: 10 };

    fn history_of(changes: &[(i64, i64, Change)]) -> KeyHistory {
        let at = |&(main, sub, change): &(i64, i64, Change)| (Revision { main, sub }, change);
        let (revision, change) = at(&changes[0]);
        let mut history = KeyHistory::new(revision, change);
        for (revision, change) in changes[1..].iter().map(at) {
            history.push(revision, change);
        }
        history
    }

    /// The main revision, create revision and version at a revision.
    fn state_at(history: &KeyHistory, at: i64) -> Option<(i64, i64, i64)> {
        history.at(at).map(|state| (state.revision.main, state.create_revision, state.version))
    }

    fn dropped(history: &mut KeyHistory, revision: i64) -> (Vec<i64>, bool) {
        let mut dropped = Vec::new();
        let empty = history.compact(revision, &mut dropped);
        (dropped.into_iter().map(|(revision, _)| revision.main).collect(), empty)
    }

    #[test]
    fn a_single_put_needs_40_bytes_and_each_other_change_16() {
        assert_eq!((size_of::<KeyHistory>(), size_of::<KeyRevision>()), (40, 16));
    }

    #[test]
    fn the_length_of_a_record_includes_its_create_revision_and_version() {
        let load = Change::Load { create_revision: 2, version: 126, lease: 0, bytes: 0 };
        let mut history = history_of(&[
            (200, 0, load),
            (201, 0, PUT),
            (202, 0, PUT),
            (203, 0, Change::Tombstone),
            (20_000, 0, PUT),
        ]);
        let lengths = [200, 201, 202, 20_000].map(|at| history.at(at).unwrap().record_bytes);
        assert_eq!(lengths, [0, 10 + 2 + 2, 10 + 2 + 3, 10 + 4 + 2]);
        dropped(&mut history, 20_000);
        assert_eq!(history.newest().unwrap().record_bytes, lengths[3]);
    }

    #[test]
    fn a_loaded_put_has_the_version_of_its_record_whatever_was_loaded_before_it() {
        let load = |version| Change::Load { create_revision: 4, version, lease: 0, bytes: 0 };
        // A recovery has repeated version 2, and release 0.2.0 has then skipped version 3.
        let stored = [(3, 0, Change::Tombstone), (4, 0, load(1)), (5, 0, load(2))];
        let stored = [&stored[..], &[(6, 0, load(2)), (7, 0, load(4))]].concat();
        for first in 0..stored.len() {
            for compacted in 2..=8 {
                let mut history = history_of(&stored[first..]);
                history.push(Revision { main: 8, sub: 0 }, PUT);
                history.push(Revision { main: 9, sub: 0 }, Change::Tombstone);
                history.push(Revision { main: 10, sub: 0 }, PUT);
                dropped(&mut history, compacted);
                let versions = [(4, 1), (5, 2), (6, 2), (7, 4), (8, 5), (10, 1)];
                let oldest = stored[first].0.max(compacted);
                for (at, version) in versions.into_iter().filter(|(at, _)| *at >= oldest) {
                    let found = history.at(at).map(|state| state.version);
                    assert_eq!(found, Some(version), "{at}, from {first}, compacted {compacted}");
                }
            }
        }
    }

    #[test]
    fn create_revision_and_version_count_within_a_generation() {
        let history = history_of(&[
            (2, 0, PUT),
            (4, 0, PUT),
            (6, 0, Change::Tombstone),
            (8, 0, Change::Put { lease: 5, bytes: 10 }),
            (9, 0, PUT),
        ]);
        assert_eq!(state_at(&history, 1), None);
        assert_eq!(state_at(&history, 2), Some((2, 2, 1)));
        assert_eq!(state_at(&history, 3), Some((2, 2, 1)));
        assert_eq!(state_at(&history, 5), Some((4, 2, 2)));
        assert_eq!(state_at(&history, 6), None);
        assert_eq!(state_at(&history, 7), None);
        assert_eq!(state_at(&history, 8), Some((8, 8, 1)));
        assert_eq!(state_at(&history, 100), Some((9, 8, 2)));
        assert_eq!(history.newest().unwrap().lease, Some(0));
        assert_eq!(history.at(8).unwrap().lease, None, "an older put's lease is in its record");
    }

    #[test]
    fn the_highest_sub_of_a_main_revision_wins() {
        let history = history_of(&[(2, 0, PUT), (3, 0, PUT), (3, 4, Change::Tombstone)]);
        assert_eq!(state_at(&history, 3), None);
        assert_eq!(state_at(&history, 2), Some((2, 2, 1)));
    }

    #[test]
    fn compaction_keeps_the_newest_change_at_its_revision() {
        let mut history = history_of(&[(2, 0, PUT), (4, 0, PUT), (6, 0, PUT), (8, 0, PUT)]);
        assert_eq!(dropped(&mut history, 6), (vec![2, 4], false));
        assert_eq!(state_at(&history, 6), Some((6, 2, 3)));
        assert_eq!(state_at(&history, 8), Some((8, 2, 4)));
        assert_eq!(dropped(&mut history, 7), (vec![], false));
        assert_eq!(dropped(&mut history, 20), (vec![6], false));
        assert!(matches!(history, KeyHistory::One { version: 4, create_revision: 2, .. }));
    }

    #[test]
    fn compaction_keeps_a_tombstone_at_its_revision_until_the_next() {
        let mut history = history_of(&[(2, 0, PUT), (4, 0, Change::Tombstone)]);
        assert_eq!(dropped(&mut history, 4), (vec![2], false));
        assert_eq!(state_at(&history, 4), None);
        assert!(!history.is_live());
        assert_eq!(dropped(&mut history, 5), (vec![4], true));
    }

    #[test]
    fn compaction_removes_a_whole_generation_that_ended_before() {
        let mut history =
            history_of(&[(2, 0, PUT), (3, 0, Change::Tombstone), (5, 0, PUT), (6, 0, PUT)]);
        assert_eq!(dropped(&mut history, 4), (vec![2, 3], false));
        assert_eq!(state_at(&history, 4), None);
        assert_eq!(state_at(&history, 5), Some((5, 5, 1)));
        assert_eq!(state_at(&history, 6), Some((6, 5, 2)));
    }

    #[test]
    fn a_put_after_a_kept_tombstone_starts_a_new_generation() {
        let mut history = history_of(&[(2, 0, PUT), (4, 0, Change::Tombstone), (7, 0, PUT)]);
        assert_eq!(dropped(&mut history, 4), (vec![2], false));
        assert_eq!(state_at(&history, 7), Some((7, 7, 1)));
        assert_eq!(dropped(&mut history, 7), (vec![4], false));
        assert_eq!(state_at(&history, 7), Some((7, 7, 1)));
    }

    #[test]
    fn a_key_deleted_and_put_by_one_transaction_survives_compaction_at_it() {
        let mut history = history_of(&[(2, 0, PUT), (3, 0, Change::Tombstone), (3, 1, PUT)]);
        assert_eq!(dropped(&mut history, 3), (vec![2], false));
        assert_eq!(state_at(&history, 3), Some((3, 3, 1)));
        assert_eq!(dropped(&mut history, 4), (vec![3], false));
        assert_eq!(state_at(&history, 4), Some((3, 3, 1)));
    }

    #[test]
    fn a_loaded_record_keeps_the_version_of_compacted_puts() {
        let load = Change::Load { create_revision: 2, version: 7, lease: 3, bytes: 0 };
        let mut history = history_of(&[(9, 0, load)]);
        assert_eq!(state_at(&history, 9), Some((9, 2, 7)));
        assert_eq!(history.newest().unwrap().lease, Some(3));
        history.push(Revision { main: 10, sub: 0 }, PUT);
        assert_eq!(state_at(&history, 10), Some((10, 2, 8)));
    }
}
