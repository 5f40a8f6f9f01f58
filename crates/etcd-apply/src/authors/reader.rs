//! Reads the table of authors.

use std::ops::ControlFlow;

use etcd_mvcc::{TimeSearch, UnclearTime};
use etcd_storage::{Storage, TableId};

use crate::Error;
use crate::authors::row::{self, Authorship};

/// The times and authors of the revisions from the compact revision on. Revisions that etcd or an earlier
/// release has applied have none. All calls may block on storage.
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
    /// reads all times, since a corrected clock leaves them unsorted.
    ///
    /// # Errors
    /// The storage fails.
    pub fn revision_at(
        &self,
        time_micros: i64,
        current: i64,
    ) -> Result<Result<Option<i64>, UnclearTime>, Error> {
        let mut search = TimeSearch::new(time_micros);
        let mut next_micros = None;
        self.storage.scan(TableId::AUTHORS, &row::key(current)..&[], |key, value| {
            let row = row::decode(key, value).unwrap_or_default();
            for known in row.iter().rev().filter(|it| it.revision <= current && it.time_micros > 0)
            {
                match next_micros.replace(known.time_micros) {
                    Some(next) => search.step(known.revision, known.time_micros, next, i64::MAX),
                    None => search.last(known.revision, known.time_micros),
                }
            }
            ControlFlow::Continue(())
        })?;
        Ok(search.finish(next_micros.unwrap_or(i64::MAX), |revision| revision))
    }

    /// The newest revision up to `current` that is dated no later than `time_micros`. After a wrong clock
    /// that need not be [the revision at that time](Authors::revision_at).
    ///
    /// # Errors
    /// The storage fails.
    pub fn newest_until(&self, time_micros: i64, current: i64) -> Result<Option<i64>, Error> {
        let fits = |it: &&Authorship| {
            it.revision <= current && (1..=time_micros).contains(&it.time_micros)
        };
        let mut found = None;
        self.storage.scan(TableId::AUTHORS, &row::key(current)..&[], |key, value| {
            found = row::decode(key, value).iter().flatten().rfind(fits).map(|it| it.revision);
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
