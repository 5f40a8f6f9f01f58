//! The read side of the journal.

use std::ops::ControlFlow;
use std::sync::Arc;

use etcd_proto::backuppb::{JournalEntry, Point, Record};
use etcd_storage::Storage;
use parking_lot::Mutex;

use crate::Error;
use crate::revisions::{Pins, RevisionReader};
use crate::rows::{ARCHIVED, record_of};
use crate::table::{bounds, find_entry, find_row, last_entry};

/// The recent changes of a state. It is cheap to clone. All calls may block on storage.
#[derive(Debug, Clone)]
pub struct Journal {
    pub(crate) storage: Storage,
    pub(crate) pins: Arc<Mutex<Pins>>,
}

/// A place between two records. It means the same on every member.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
#[non_exhaustive]
pub struct Cursor {
    /// The last entry whose records were all read.
    pub point: Point,
    /// The records of the next entry that were read too.
    pub partial_records: u64,
}

/// Why [`Journal::read`] has returned.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum ReadEnd {
    /// There are no more records.
    CaughtUp,
    /// The visitor wants no more.
    Full,
    /// The next record is gone.
    Gap,
}

/// How a point relates to a journal.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Relation {
    /// The state has passed it, and the journal has all entries since.
    Within,
    /// The point is older than the journal, and nothing shows that its history differs.
    Before,
    /// The state has not passed it.
    Diverged,
}

impl Cursor {
    /// The place `partial_records` after `point`.
    pub fn new(point: Point, partial_records: u64) -> Cursor {
        Cursor { point, partial_records }
    }
}

impl Journal {
    /// The state.
    pub fn storage(&self) -> &Storage {
        &self.storage
    }

    /// The last entry that has changed something.
    pub fn last_point(&self) -> Result<Point, Error> {
        Ok(last_entry(&self.storage)?.point.unwrap_or_default())
    }

    /// The digest of the running checksum after an entry; zero if the journal lacks it.
    pub fn checksum_digest(&self, index: u64) -> Result<u64, Error> {
        let next = self.storage.with_view(|view| find_entry(view, index, |it| Ok(Some(it))))?;
        let entry = next.filter(|it| it.point.is_some_and(|point| point.index == index));
        Ok(entry.map_or(0, |it| it.checksum_digest))
    }

    /// Lets the compacted revisions up to this one leave the disk.
    pub fn release(&self, revision: i64) {
        let _files = self.pins.lock().release(revision);
    }

    /// Compares a point of any member's journal with this one.
    pub fn relate(&self, point: Point) -> Result<Relation, Error> {
        let last = self.last_point()?;
        let (bounds, next) = self.storage.with_view(|view| {
            Ok::<_, Error>((bounds(view)?, find_entry(view, point.index, |it| Ok(Some(it)))?))
        })?;
        let own = next.as_ref().and_then(|entry| entry.point).unwrap_or(last);
        let (relation, holds) = if point.index < bounds.first_index {
            (Relation::Before, point.term <= own.term && point.revision <= own.revision)
        } else if own.index == point.index {
            let is_same_tag = own.tag == point.tag || own.tag == 0 || point.tag == 0;
            let is_same = (own.term, own.revision) == (point.term, point.revision);
            (Relation::Within, is_same && is_same_tag)
        } else {
            // Another member's journal may start at an entry that has changed nothing.
            let commands = next.iter().flat_map(|entry| &entry.commands);
            let revision = own.revision - commands.filter(|it| it.key_count > 0).count() as i64;
            let is_applied = point.index <= bounds.last_index.max(own.index);
            (Relation::Within, point.tag == 0 && point.revision == revision && is_applied)
        };
        Ok(if holds { relation } else { Relation::Diverged })
    }

    /// Passes the records after `cursor` to `visit` with their values, and moves the cursor past them.
    pub fn read(
        &self,
        cursor: &mut Cursor,
        mut visit: impl FnMut(Record, &[u8]) -> ControlFlow<()>,
    ) -> Result<ReadEnd, Error> {
        let mut revisions = RevisionReader::new(&self.storage, &self.pins);
        self.storage.with_view(|view| {
            if cursor.point.index < bounds(view)?.first_index {
                return Ok(ReadEnd::Gap);
            }
            let end = find_entry(view, cursor.point.index + 1, |entry| {
                read_entry(&entry, cursor, &mut revisions, &mut visit)
            });
            Ok(end?.unwrap_or(ReadEnd::CaughtUp))
        })
    }

    /// Passes the whole state to `visit`, as of one moment, until it breaks. Returns that moment.
    pub fn read_state(
        &self,
        mut visit: impl FnMut(Record, &[u8]) -> ControlFlow<()>,
    ) -> Result<Point, Error> {
        let mut point = self.last_point()?;
        self.storage.with_view(|view| {
            find_entry::<()>(view, point.index, |entry| {
                point = entry.point.unwrap_or_default();
                Ok(None)
            })?;
            for table in ARCHIVED {
                let stopped = find_row(view, table.into(), &[], |key, value| {
                    Ok(visit(record_of(table, key, value)?, value).break_value())
                });
                if stopped?.is_some() {
                    break;
                }
            }
            Ok(point)
        })
    }
}

/// Returns `None` if the next entry is wanted too.
fn read_entry(
    entry: &JournalEntry,
    cursor: &mut Cursor,
    revisions: &mut RevisionReader<'_>,
    visit: &mut impl FnMut(Record, &[u8]) -> ControlFlow<()>,
) -> Result<Option<ReadEnd>, Error> {
    let point = entry.point.unwrap_or_default();
    let changes = entry.commands.iter().flat_map(|command| {
        let count = command.key_count + command.rows.len() as i64;
        (0..count).map(move |number| (command, number, number + 1 == count))
    });
    let mut end = None;
    for (command, number, ends_command) in changes.skip(cursor.partial_records as usize) {
        if end.is_some() {
            return Ok(end);
        }
        let found = match usize::try_from(number - command.key_count) {
            Err(_) => revisions.get(command.revision, number)?,
            Ok(row) => command.rows.get(row).map(|row| {
                let (table, key, is_delete) = (row.table, row.key.clone(), row.value.is_none());
                let record = Record { table, key, is_delete, ..Record::default() };
                (record, row.value.as_deref().unwrap_or_default())
            }),
        };
        let Some((record, value)) = found else { return Ok(Some(ReadEnd::Gap)) };
        let (revision, author) = (command.revision, command.author.clone());
        let Point { index, time_micros, .. } = point;
        let record = Record { revision, index, time_micros, author, ends_command, ..record };
        end = visit(record, value).break_value().map(|()| ReadEnd::Full);
        cursor.partial_records += 1;
    }
    *cursor = Cursor::new(point, 0);
    Ok(end)
}
