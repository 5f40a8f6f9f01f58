//! Reads the past changes of the store, for watchers that start at an old revision.

use bytes::Bytes;
use etcd_storage::{Seek, Storage, Table};

use crate::event::Event;
use crate::read::changed_revisions::ChangedRevisions;
use crate::read::reader::parse;
use crate::record::lost;
use crate::revision::RecordKey;
use crate::store::Store;
use crate::{Error, KeyRange, Revision};

/// A page of past changes. All changes of a main revision are on the same page.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct History {
    /// The changes, ascending.
    pub events: Vec<Event>,
    /// The main revision at which the next page starts.
    pub next_revision: i64,
}

/// The limits of a page. A page ends before the first main revision that starts after a limit is
/// reached.
#[derive(Debug, Clone, Copy)]
pub struct HistoryLimits {
    /// The number of main revisions with a wanted change.
    pub revisions: usize,
    /// Bytes of the records of wanted changes.
    pub bytes: usize,
    /// The number of changes that were read, wanted or not.
    pub looked_at: usize,
}

impl Default for HistoryLimits {
    /// Allows as many revisions as etcd puts into one watch response.
    fn default() -> HistoryLimits {
        HistoryLimits { revisions: 1000, bytes: 1 << 20, looked_at: 10_000 }
    }
}

/// Where a page may end.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum PageEnd {
    BetweenRevisions,
    BetweenChanges,
}

/// What a read does if the record of a wanted change is lost.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Losses {
    Fail,
    /// It becomes an event with an empty record.
    List,
}

/// Collects the changes of a page.
struct Page<'w> {
    wanted: &'w dyn Fn(&[u8]) -> bool,
    /// `None` if every revision is read.
    changed: Option<ChangedRevisions>,
    limits: HistoryLimits,
    end: PageEnd,
    events: Vec<Event>,
    /// The main revision of the last row.
    main: i64,
    revisions: usize,
    bytes: usize,
    looked_at: usize,
}

/// Reads a page of the changes from `start` on, of those keys for which `wanted` is true. Also returns
/// where the next page starts. Any `ranges` must contain all wanted keys.
pub(crate) fn history(
    store: &Store,
    start: Revision,
    ranges: Option<&[&KeyRange]>,
    wanted: &dyn Fn(&[u8]) -> bool,
    limits: HistoryLimits,
    end: PageEnd,
    losses: Losses,
) -> Result<(Vec<Event>, Revision), Error> {
    let ((current, storage), from) = (store.current(), start.main);
    store.check_readable(from)?;
    if from > current {
        return Ok((Vec::new(), start));
    }
    let (events, revisions, bytes, looked_at) = (Vec::new(), 0, 0, 0);
    let mut start = Revision { main: from.max(0), sub: start.sub.max(0) };
    let page_size = (limits.revisions, limits.bytes);
    let find = |ranges| ChangedRevisions::find(store, ranges, start.main..current + 1, page_size);
    let changed = ranges.and_then(find);
    let scan_end = changed.as_ref().map_or(current + 1, |changed| changed.end);
    let mut page =
        Page { wanted, changed, limits, end, events, main: from, revisions, bytes, looked_at };
    let next_revision = loop {
        match page.scan(&storage, &mut start, scan_end) {
            Err(error) if error.is_lost_row() => {
                start = page.skip_lost(&storage, start, error, losses)?
            }
            next => break next?,
        }
    };
    // A compaction raises the compact revision before it removes anything. So if `from` is still
    // readable, the scan has missed nothing.
    store.check_readable(from)?;
    Ok((page.events, next_revision))
}

impl Page<'_> {
    /// Adds the rows from `start` on, which moves past each. Returns where the next page starts.
    fn scan(
        &mut self,
        storage: &Storage,
        start: &mut Revision,
        end: i64,
    ) -> Result<Revision, Error> {
        let (mut outcome, end) = (Ok(None), Revision::first_of(end));
        *start = self.skip_unchanged(*start);
        if *start >= end {
            return Ok(end);
        }
        storage.internals().scan_with_seeks(
            Table::Key,
            &start.put_key()..&end.put_key(),
            |key, value| {
                if let Some(RecordKey { revision, .. }) = RecordKey::decode(key) {
                    *start = self.skip_unchanged(revision);
                    if *start >= end {
                        return Seek::End;
                    } else if *start > revision {
                        return Seek::To(start.put_key().to_vec());
                    }
                    *start = after(revision);
                }
                outcome = self.add_row(key, value);
                if matches!(outcome, Ok(None)) { Seek::Next } else { Seek::End }
            },
        )?;
        Ok(outcome?.unwrap_or(end))
    }

    /// The first revision from this one on that may have a wanted change.
    fn skip_unchanged(&self, revision: Revision) -> Revision {
        self.changed.as_ref().map_or(revision, |changed| changed.next(revision))
    }

    /// Skips the lost row at which a scan has failed, and returns the revision after it. Fails if
    /// the row is wanted and `losses` is `Fail`. No other row is skipped, because revisions since
    /// the last compaction have no gaps.
    fn skip_lost(
        &mut self,
        storage: &Storage,
        start: Revision,
        error: Error,
        losses: Losses,
    ) -> Result<Revision, Error> {
        let is_absent = matches!(storage.get(Table::Key, &start.put_key()), Ok(None));
        let next = if is_absent { Revision::first_of(start.main + 1) } else { start };
        let mut rows = lost::records(storage.internals().lost_rows());
        let found = rows.find(|(row, _)| [start, next].contains(&row.revision));
        let Some((RecordKey { revision, kind }, key)) = found else { return Err(error) };
        if (self.wanted)(&key) {
            if losses == Losses::Fail {
                return Err(lost::name_keys(error, storage.internals().lost_rows(), |it| {
                    it == revision
                }));
            }
            self.push(Event { kind, revision, key, record: Bytes::new() });
        }
        Ok(after(revision))
    }

    /// Adds a row. If the page is full, returns where the next one starts instead.
    fn add_row(&mut self, key: &[u8], value: &[u8]) -> Result<Option<Revision>, Error> {
        let RecordKey { revision, kind } = RecordKey::decode(key)
            .ok_or_else(|| Error::damaged(key, "its key is not a revision"))?;
        if revision.main != self.main {
            if self.is_full() || self.revisions >= self.limits.revisions {
                return Ok(Some(Revision::first_of(revision.main)));
            }
            self.main = revision.main;
        } else if self.end == PageEnd::BetweenChanges && self.is_full() {
            return Ok(Some(revision));
        }
        self.looked_at += 1;
        let key = parse(revision, value)?.key;
        if !(self.wanted)(key) {
            return Ok(None);
        }
        let record = Bytes::copy_from_slice(value);
        let key = record.slice_ref(parse(revision, &record)?.key);
        self.push(Event { kind, revision, key, record });
        Ok(None)
    }

    fn push(&mut self, event: Event) {
        self.main = event.revision.main;
        let is_first = self.events.last().is_none_or(|last| last.revision.main != self.main);
        self.revisions += usize::from(is_first);
        self.bytes += event.record.len();
        self.events.push(event);
    }

    fn is_full(&self) -> bool {
        self.bytes >= self.limits.bytes || self.looked_at >= self.limits.looked_at
    }
}

fn after(revision: Revision) -> Revision {
    Revision { sub: revision.sub + 1, ..revision }
}
