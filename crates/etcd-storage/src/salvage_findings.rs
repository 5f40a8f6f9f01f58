//! What is found in the files of a damaged member.

use std::path::Path;

use etcd_raft_log::SalvagedLog;
use etcd_revisions::SalvagedRevision;

use crate::{Error, Table};

/// One finding of [`salvage`](crate::salvage()).
#[derive(Debug)]
#[non_exhaustive]
pub enum Salvaged<'r> {
    /// A readable row. The rows of a table come in key order.
    Row {
        /// Its table.
        table: Table,
        /// Its key.
        key: &'r [u8],
        /// Its value.
        value: &'r [u8],
    },
    /// A row of [`Table::Key`] in its place among the others: see [`LostRow`](crate::LostRow).
    LostRow {
        /// Its key.
        key: &'r [u8],
        /// What is left of its value.
        summary: &'r [u8],
    },
    /// A row of [`Table::Key`] that was written after the last flush, so the other tables lack what belongs to it. Such
    /// rows come after the others, in key order, and may have gaps.
    UnflushedRow {
        /// Its key.
        key: &'r [u8],
        /// Its value.
        value: &'r [u8],
    },
    /// Rows of this table are unreadable. Those that were read are current.
    IncompleteTable(Table),
    /// A whole file of the tables is lost, so any row but those of [`Table::Key`] may be missing or old. The end of the
    /// last flush is then uncertain too: an [`UnflushedRow`](Salvaged::UnflushedRow) may belong to it. This comes before all rows.
    LostTableFile,
    /// One bit of this file has flipped. It was corrected in what is read, so nothing is lost.
    Corrected(&'r Path),
    /// An entry of the raft log, by its index. Entries come after all rows, in order.
    Entry(u64, &'r [u8]),
    /// Something is damaged or missing.
    Damage(Error),
}

impl<'r> Salvaged<'r> {
    pub(crate) fn of_revisions(found: SalvagedRevision<'r>) -> Salvaged<'r> {
        match found {
            SalvagedRevision::Row { key, value } => Salvaged::Row { table: Table::Key, key, value },
            SalvagedRevision::LostRow { key, summary } => Salvaged::LostRow { key, summary },
            SalvagedRevision::UnflushedRow { key, value } => Salvaged::UnflushedRow { key, value },
            SalvagedRevision::Damage(error) => Salvaged::Damage(error),
        }
    }

    pub(crate) fn of_log(found: SalvagedLog<'r>) -> Salvaged<'r> {
        match found {
            SalvagedLog::Entry(index, record) => Salvaged::Entry(index, record),
            SalvagedLog::Corrected(path) => Salvaged::Corrected(path),
            SalvagedLog::Damage(error) => Salvaged::Damage(error),
        }
    }
}
