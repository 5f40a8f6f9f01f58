//! A consistent view of all tables.

use std::ops::{ControlFlow, Range};
use std::sync::Arc;

use bytes::Bytes;
use etcd_revisions::Contents;
use rocksdb::{ReadOptions, Snapshot};

use crate::generation::Generation;
use crate::tables::scan;
use crate::{Error, TableId};

/// All tables as they were at one moment, whatever is committed later. See
/// [`Storage::with_view`](crate::Storage::with_view).
pub struct View<'s> {
    generation: &'s Generation,
    snapshot: Snapshot<'s>,
    revisions: Contents,
}

self_cell::self_cell!(
    struct OwnedView {
        owner: Arc<Generation>,
        #[covariant]
        dependent: View,
    }
);

/// A [`View`] that borrows nothing. The rows that commits replace stay on disk until it is dropped.
pub struct FrozenView(OwnedView);

impl FrozenView {
    pub(crate) fn new(generation: Arc<Generation>) -> FrozenView {
        FrozenView(OwnedView::new(generation, |generation| View::new(generation)))
    }

    /// The tables.
    pub fn view(&self) -> &View<'_> {
        self.0.borrow_dependent()
    }
}

impl std::fmt::Debug for FrozenView {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.view().fmt(formatter)
    }
}

impl std::fmt::Debug for View<'_> {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_struct("View").field("path", &self.generation.path).finish_non_exhaustive()
    }
}

impl<'s> View<'s> {
    pub(crate) fn new(generation: &'s Generation) -> View<'s> {
        // The lock blocks commits, so the revisions and the snapshot are consistent with each
        // other.
        let _appender = generation.revisions.appender();
        let revisions = generation.revisions.contents();
        View { generation, snapshot: generation.db.snapshot(), revisions }
    }

    /// The value that `key` had in `table`.
    pub fn get(&self, table: impl Into<TableId>, key: &[u8]) -> Result<Option<Bytes>, Error> {
        let table = table.into();
        if table.has_revisions() {
            return self.generation.record_damage(self.revisions.get(key));
        }
        let value = self.snapshot.get_cf(self.generation.others(), table.row(key));
        let value = value.map_err(|error| self.generation.error(&error));
        Ok(self.generation.record_damage(value)?.map(Bytes::from))
    }

    /// Passes the key and the length of the value of every row of [`Table::Key`](crate::Table::Key) to
    /// `visit` in key order, until it breaks. Reads values only from files without an index file.
    pub fn scan_lengths(
        &self,
        mut visit: impl FnMut(&[u8], usize) -> ControlFlow<()>,
    ) -> Result<(), Error> {
        for part in 0..=self.revisions.closed.len() {
            let mut flow = ControlFlow::Continue(());
            let scanned = self.revisions.scan_summaries(part, |row| {
                flow = visit(row.key, row.value_len as usize);
                flow
            });
            self.generation.record_damage(scanned)?;
            if flow.is_break() {
                break;
            }
        }
        Ok(())
    }

    /// Passes every row of `range` to `visit` in key order, until it breaks.
    ///
    /// An empty end means the end of the table. The scan does not fill the block cache.
    pub fn scan(
        &self,
        table: impl Into<TableId>,
        range: Range<&[u8]>,
        mut visit: impl FnMut(&[u8], &[u8]) -> ControlFlow<()>,
    ) -> Result<(), Error> {
        let table = table.into();
        if table.has_revisions() {
            let scanned = self.revisions.scan(range, |key, value| visit(key, value).into());
            return self.generation.record_damage(scanned);
        }
        let mut options = ReadOptions::default();
        options.set_iterate_upper_bound(table.range_end(range.end));
        options.fill_cache(false);
        let rows = self.snapshot.raw_iterator_cf_opt(self.generation.others(), options);
        let scanned = scan::scan(rows, table, range.start, |key, value| visit(key, value).into());
        self.generation.record_damage(scanned.map_err(|error| self.generation.error(&error)))
    }
}
