//! Reads the table of authors.

use std::ops::ControlFlow;

use etcd_mvcc::{ClockJumps, KnownStates, TimeSearch, UnclearTime};
use etcd_proto::backuppb::Point;
use etcd_storage::{Storage, TableId};

use crate::Error;
use crate::authors::row::{self, Authorship};

/// The revision of the first write to an empty store.
const FIRST_WRITTEN_REVISION: i64 = 2;

/// The times and authors of the revisions from the compact revision on. Revisions that come from etcd or from a
/// format before 3 have none. All calls may block on storage.
#[derive(Debug)]
pub struct Authors<'s> {
    storage: &'s Storage,
    /// The row that was read last.
    row: Vec<Authorship>,
}

impl<'s> Authors<'s> {
    /// A reader of the authors in `storage`.
    pub fn new(storage: &'s Storage) -> Authors<'s> {
        Authors { storage, row: Vec::new() }
    }

    /// What is known of a revision.
    ///
    /// # Errors
    /// The storage fails.
    pub fn get(&mut self, revision: i64) -> Result<Option<Authorship>, Error> {
        let find = |row: &[Authorship]| row.binary_search_by_key(&revision, |it| it.revision).ok();
        if find(&self.row).is_none() {
            self.row = self.row_at(revision)?;
        }
        Ok(find(&self.row).map(|at| self.row[at].clone()))
    }

    /// The revision up to `current` that was the newest at a time; `None` if all known times are later. It
    /// reads all times, since data before format 8 record no jumps of the clock.
    ///
    /// # Errors
    /// The storage fails.
    pub fn revision_at(
        &self,
        time_micros: i64,
        current: i64,
    ) -> Result<Result<Option<i64>, UnclearTime>, Error> {
        let mut jumps = ClockJumps::load(self.storage)?;
        let mut later = None;
        self.newest(current, |state| {
            if let Some(next) = later.replace(state) {
                jumps.infer(state, next);
            }
            false
        })?;
        let search = TimeSearch::new(&jumps, time_micros);
        let states =
            search.readings().iter().map(|it| self.newest(current, |at| it.has_passed(at)));
        let states = states.collect::<Result<Vec<_>, _>>()?;
        // This is read last, since a compaction may run meanwhile.
        let has_first = !self.row_at(FIRST_WRITTEN_REVISION)?.is_empty();
        let known = if has_first { KnownStates::All } else { KnownStates::Recent };
        Ok(search.finish(&states, known).map(|state| state.map(|it| it.revision)))
    }

    /// The newest dated revision up to `current` that fits.
    fn newest(
        &self,
        current: i64,
        mut fits: impl FnMut(Point) -> bool,
    ) -> Result<Option<Point>, Error> {
        let mut found = None;
        self.storage.scan(TableId::AUTHORS, &row::key(current)..&[], |key, value| {
            let row = row::decode(key, value).unwrap_or_default().into_iter().rev();
            found = row
                .filter(|it| it.revision <= current && it.time_micros > 0)
                .map(|it| Point {
                    revision: it.revision,
                    time_micros: it.time_micros,
                    ..Point::default()
                })
                .find(|state| fits(*state));
            if found.is_some() { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
        })?;
        Ok(found)
    }

    /// The newest row that starts at `revision` or before; empty if there is none.
    pub(super) fn row_at(&self, revision: i64) -> Result<Vec<Authorship>, Error> {
        let mut found = None;
        self.storage.scan(TableId::AUTHORS, &row::key(revision)..&[], |key, value| {
            found = row::decode(key, value);
            ControlFlow::Break(())
        })?;
        Ok(found.unwrap_or_default())
    }
}
