//! Reads the past changes of the store, for watchers that start at an old revision.

use std::ops::ControlFlow;

use bytes::Bytes;
use etcd_storage::Table;

use crate::event::Event;
use crate::reader::parse;
use crate::revision::RecordKey;
use crate::store::Store;
use crate::{Error, Revision};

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

/// Collects the changes of a page.
struct Page<'w> {
    wanted: &'w dyn Fn(&[u8]) -> bool,
    limits: HistoryLimits,
    events: Vec<Event>,
    /// The main revision of the last row.
    main: i64,
    revisions: usize,
    bytes: usize,
    looked_at: usize,
}

/// Reads a page of the changes from the main revision `from` on, of those keys for which `wanted`
/// is true.
pub(crate) fn history(
    store: &Store,
    from: i64,
    wanted: &dyn Fn(&[u8]) -> bool,
    limits: HistoryLimits,
) -> Result<History, Error> {
    let (current, storage) = store.current();
    store.check_readable(from)?;
    let nothing = Vec::new();
    if from > current {
        return Ok(History { events: nothing, next_revision: from });
    }
    let (revisions, bytes, looked_at) = (0, 0, 0);
    let mut page =
        Page { wanted, limits, events: nothing, main: from, revisions, bytes, looked_at };
    let mut next_revision = current + 1;
    let mut failure = Ok(());
    let start = Revision::first_of(from.max(0)).put_key();
    let end = Revision::first_of(current + 1).put_key();
    storage.scan(Table::Key, &start..&end, |key, value| match page.add_row(key, value) {
        Ok(None) => ControlFlow::Continue(()),
        Ok(Some(next)) => {
            next_revision = next;
            ControlFlow::Break(())
        }
        Err(error) => {
            failure = Err(error);
            ControlFlow::Break(())
        }
    })?;
    failure?;
    // A compaction raises the compact revision before it removes anything. So if `from` is still
    // readable, the scan has missed nothing.
    store.check_readable(from)?;
    Ok(History { events: page.events, next_revision })
}

impl Page<'_> {
    /// Adds a row. If the page is full, returns the main revision at which the next one starts
    /// instead.
    fn add_row(&mut self, key: &[u8], value: &[u8]) -> Result<Option<i64>, Error> {
        let RecordKey { revision, kind } = RecordKey::decode(key)
            .ok_or_else(|| Error::damaged(key, "its key is not a revision"))?;
        if revision.main != self.main {
            if self.is_full() {
                return Ok(Some(revision.main));
            }
            self.main = revision.main;
        }
        self.looked_at += 1;
        let key = parse(revision, value)?.key;
        if !(self.wanted)(key) {
            return Ok(None);
        }
        let is_first = self.events.last().is_none_or(|last| last.revision.main != self.main);
        self.revisions += usize::from(is_first);
        self.bytes += value.len();
        let record = Bytes::copy_from_slice(value);
        let key = record.slice_ref(parse(revision, &record)?.key);
        self.events.push(Event { kind, revision, key, record });
        Ok(None)
    }

    fn is_full(&self) -> bool {
        let Page { limits, revisions, bytes, looked_at, .. } = self;
        *revisions >= limits.revisions || *bytes >= limits.bytes || *looked_at >= limits.looked_at
    }
}
