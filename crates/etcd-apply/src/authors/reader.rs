//! Reads the table of authors.

use std::ops::ControlFlow;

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

    /// The newest revision up to `current` that is known to be no later than `time_micros`. It searches
    /// from the newest one back, since a corrected clock leaves the times unsorted.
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
