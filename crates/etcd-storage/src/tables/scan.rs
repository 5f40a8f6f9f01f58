//! Scans over the rows of a table in RocksDB.

use rocksdb::{DBAccess, DBRawIteratorWithThreadMode};

use crate::{Seek, TableId};

/// Passes the rows of `table` from `start` on to `visit`, without the table's prefix. The
/// iterator's upper bound must be the end of the range.
pub(crate) fn scan<D: DBAccess>(
    mut rows: DBRawIteratorWithThreadMode<'_, D>,
    table: TableId,
    start: &[u8],
    mut visit: impl FnMut(&[u8], &[u8]) -> Seek,
) -> Result<(), rocksdb::Error> {
    rows.seek(table.row(start));
    while let Some((row, value)) = rows.item() {
        match visit(&row[1..], value) {
            Seek::Next => rows.next(),
            Seek::To(key) => rows.seek(table.row(&key)),
            Seek::End => return Ok(()),
        }
    }
    rows.status()
}
