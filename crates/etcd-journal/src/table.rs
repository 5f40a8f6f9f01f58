//! The journal's table: its bounds, and then its entries by their index.

use std::ops::ControlFlow;

use etcd_proto::backuppb::{JournalBounds, JournalEntry};
use etcd_storage::{Storage, TableId, View};
use prost::Message;

use crate::Error;

pub(crate) const JOURNAL: TableId = TableId::JOURNAL;
/// Sorts before the key of every entry.
pub(crate) const BOUNDS: &[u8] = &[0];

pub(crate) fn bounds(view: &View<'_>) -> Result<JournalBounds, Error> {
    decode(&view.get(JOURNAL, BOUNDS)?.ok_or(Error::Empty)?)
}

pub(crate) fn last_entry(storage: &Storage) -> Result<JournalEntry, Error> {
    decode(&storage.last(JOURNAL)?.ok_or(Error::Empty)?.1)
}

/// Visits the entries from `index` on, until `visit` returns something.
pub(crate) fn find_entry<T>(
    view: &View<'_>,
    index: u64,
    mut visit: impl FnMut(JournalEntry) -> Result<Option<T>, Error>,
) -> Result<Option<T>, Error> {
    find_row(view, JOURNAL, &index.to_be_bytes(), |_, value| visit(decode(value)?))
}

/// Visits the rows of a table from `start` on, until `visit` returns something.
pub(crate) fn find_row<T>(
    view: &View<'_>,
    table: TableId,
    start: &[u8],
    mut visit: impl FnMut(&[u8], &[u8]) -> Result<Option<T>, Error>,
) -> Result<Option<T>, Error> {
    let mut found = Ok(None);
    view.scan(table, start..&[], |key, value| {
        found = visit(key, value);
        if matches!(found, Ok(None)) { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
    })?;
    found
}

fn decode<M: Message + Default>(row: &[u8]) -> Result<M, Error> {
    M::decode(bytes::Bytes::copy_from_slice(row)).map_err(|_| Error::Malformed("the journal"))
}
