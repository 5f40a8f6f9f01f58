//! Reads the changes of keys, also those that a compaction has just removed.

use std::collections::VecDeque;
use std::ops::{ControlFlow, Range, RangeInclusive};

use etcd_proto::backuppb::Record;
use etcd_storage::{FrozenRevisions, Storage, Table};
use parking_lot::Mutex;

use crate::Error;
use crate::rows::{put_key, record_of};

/// Each pin keeps at least one file open.
const MAX_PINS: usize = 64;
const READ_AHEAD_BYTES: usize = 128 << 10;

/// The files of compacted revisions that are not archived yet.
#[derive(Debug, Default)]
pub(crate) struct Pins {
    /// No revision up to this one is pinned.
    released: i64,
    /// The oldest first.
    pins: VecDeque<(RangeInclusive<i64>, FrozenRevisions)>,
}

impl Pins {
    pub(crate) fn pin(&mut self, storage: &Storage, revisions: RangeInclusive<i64>) {
        let (first, last) = ((self.released + 1).max(*revisions.start()), *revisions.end());
        if first <= last {
            let mut files = storage.internals().freeze_revisions();
            files.retain(&put_key(first, 0), &put_key(last, i64::MAX));
            self.pins.push_back((first..=last, files));
        }
        if self.pins.len() > MAX_PINS {
            self.pins.pop_front();
        }
    }

    /// Returns the files, so that the caller closes them without the lock.
    pub(crate) fn release(&mut self, revision: i64) -> Vec<FrozenRevisions> {
        self.released = self.released.max(revision);
        let count = self.pins.partition_point(|(revisions, _)| *revisions.end() <= revision);
        self.pins.drain(..count).map(|(_, files)| files).collect()
    }
}

/// Reads changes in the order of their revisions.
pub(crate) struct RevisionReader<'j> {
    storage: &'j Storage,
    pins: &'j Mutex<Pins>,
    /// The next records, each with the place of its value in `values`.
    records: VecDeque<(Record, Range<usize>)>,
    values: Vec<u8>,
}

impl<'j> RevisionReader<'j> {
    pub(crate) fn new(storage: &'j Storage, pins: &'j Mutex<Pins>) -> RevisionReader<'j> {
        RevisionReader { storage, pins, records: VecDeque::new(), values: Vec::new() }
    }

    /// Returns a change and its value; `None` if it is gone.
    pub(crate) fn get(&mut self, main: i64, sub: i64) -> Result<Option<(Record, &[u8])>, Error> {
        let is_wanted = |(it, _): &(Record, _)| (it.revision, it.sub_revision) == (main, sub);
        if !self.records.front().is_some_and(is_wanted) {
            self.fill(main, sub)?;
        }
        let found = self.records.pop_front().filter(is_wanted);
        Ok(found.map(|(record, place)| (record, &self.values[place])))
    }

    fn fill(&mut self, main: i64, sub: i64) -> Result<(), Error> {
        // Freeze the storage before looking at the pins. A compaction pins rows before it removes
        // them, so one of the two has the row.
        let current = self.storage.internals().freeze_revisions();
        let pinned = self.pins.lock().pins.iter().find(|it| it.0.contains(&main)).cloned();
        let RevisionReader { records, values, .. } = self;
        records.clear();
        values.clear();
        let files = pinned.map_or(current, |(_, files)| files);
        let scanned = files.scan(&put_key(main, sub)..&[], |key, value| {
            let Ok(record) = record_of(Table::Key, key, value) else {
                return ControlFlow::Break(());
            };
            records.push_back((record, values.len()..values.len() + value.len()));
            values.extend_from_slice(value);
            match values.len() + records.len() * size_of::<Record>() < READ_AHEAD_BYTES {
                true => ControlFlow::Continue(()),
                false => ControlFlow::Break(()),
            }
        });
        // A damaged row is gone like a compacted one.
        scanned.or_else(|error| if error.is_damage() { Ok(()) } else { Err(error.into()) })
    }
}
