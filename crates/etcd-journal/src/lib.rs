//! Remembers what recent commands have changed, for the backup.
//!
//! - [`JournalWriter`] adds the changes of each command to the batch that makes them.
//! - [`Journal`] reads them as records, and the whole state too.
//! - [`restore_record`] turns a record into a row again.
//!
//! Never in this crate: the network, the meaning of a command.
//!
#![cfg_attr(any(doc, doctest), doc = include_str!("../README.md"))]

mod error;
mod rows;
mod table;
mod revisions;
mod journal;
mod writer;
#[cfg(test)]
mod tests;

pub use error::Error;
pub use journal::{Cursor, Journal, ReadEnd, Relation};
pub use rows::restore_record;
pub use writer::JournalWriter;
