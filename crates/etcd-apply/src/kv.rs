//! Ranges, puts, deletes and transactions.

pub(crate) mod range;
pub(crate) mod list;
mod compare;
pub(crate) mod plan;
pub(crate) mod caller_keyspace;
pub(crate) mod leased_txn;
pub(crate) mod result_pages;
pub(crate) mod execute;
