//! Writes and compacts the table of authors.

use etcd_storage::{Batch, Storage, TableId};

use crate::Error;
use crate::authors::reader::Authors;
use crate::authors::row::{self, Authorship, Row};

/// Collects the revisions of a batch in few rows.
#[derive(Debug, Default)]
pub(crate) struct AuthorWriter {
    row: Option<Row>,
    /// The rows that start before this revision are deleted. Deletions that overlap would slow RocksDB's reads.
    kept_from: i64,
}

impl AuthorWriter {
    pub(crate) fn add(&mut self, next: Authorship, batch: &mut Batch) {
        if next.time_micros == 0 && next.author.is_empty() {
            return;
        }
        if let Some(full) = self.row.take_if(|row| !row.can_take(next.revision)) {
            full.save(batch);
        }
        self.row.get_or_insert_with(|| Row::new(next.revision)).push(next);
    }

    /// Must be called before the batch is committed.
    pub(crate) fn save(&mut self, batch: &mut Batch) {
        if let Some(row) = self.row.take() {
            row.save(batch);
        }
    }

    /// Deletes the rows before the one that has `revision`.
    pub(crate) fn compact(
        &mut self,
        revision: i64,
        storage: &Storage,
        batch: &mut Batch,
    ) -> Result<(), Error> {
        let kept = Authors::new(storage).row_at(revision)?;
        if let Some(first) = kept.first().filter(|first| first.revision > self.kept_from) {
            let [newest, end] = [first.revision - 1, self.kept_from - 1].map(row::key);
            batch.delete_range(TableId::AUTHORS, &newest..&end);
            self.kept_from = first.revision;
        }
        Ok(())
    }
}

impl Authors<'_> {
    /// Gives a time to a revision that no entry has made.
    pub fn date(revision: i64, time_micros: i64, batch: &mut Batch) {
        let mut row = Row::new(revision);
        row.push(Authorship { revision, time_micros, ..Authorship::default() });
        row.save(batch);
    }
}
