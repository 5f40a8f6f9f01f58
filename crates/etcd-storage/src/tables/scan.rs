//! Scans over the rows of a table in RocksDB.

use std::ops::ControlFlow;

use rocksdb::{DBAccess, DBRawIteratorWithThreadMode};

use crate::TableId;

/// Where a scan continues after a row.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Seek {
    /// At the next row.
    Next,
    /// At the row with this key, or the first one after it. The key must be greater than that of
    /// the row just visited.
    To(Vec<u8>),
    /// Nowhere: the scan ends.
    End,
}

impl From<ControlFlow<()>> for Seek {
    fn from(flow: ControlFlow<()>) -> Seek {
        if flow.is_break() { Seek::End } else { Seek::Next }
    }
}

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
