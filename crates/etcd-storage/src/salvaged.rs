//! What is found in the files of a damaged member.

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
    /// An entry of the raft log, by its index. Entries come after all rows, in order.
    Entry(u64, &'r [u8]),
    /// Something is damaged or missing.
    Damage(Error),
}
