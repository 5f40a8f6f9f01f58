//! The table of revisions, in files of its own.
//!
//! The keys of its rows only ever grow, so each row is appended behind all others, and no row
//! changes. The rows lie in key order in a sequence of files, in blocks that are read and verified
//! as a whole. The first key of each block is in memory: a lookup reads one block, and a scan reads
//! neighbouring blocks with few, long reads.
//!
//! A deleted row is only marked in its file's deletion bitmap. Files with many deleted rows are
//! rewritten without them. A closed file may be compressed. An index file follows each file.
//!
//! A manifest in RocksDB lists the files. A flush first syncs them, and then writes the manifest
//! together with all other tables, so that after a crash all tables are of the same moment.
//!
//! [`Revisions`] is the table, [`Appender`] its writer, and [`Contents`] its rows at one moment. The
//! caller stores the [`Manifest`], and decides when to flush, rewrite and compress.
//!
//! Never in this crate: what a key or a value means, a call to RocksDB, a background task.
//!
#![cfg_attr(any(doc, doctest), doc = include_str!("../README.md"))]

mod seek;
mod row_key;
mod crc_combine;
mod block;
mod file_names;
mod compressed;
mod damage;
mod row_file;
mod index_file;
mod deletion_bitmap;
mod indexed_file;
mod rescue;
mod block_builder;
mod block_reader;
mod block_cache;
mod contents;
mod scan;
mod sorted_lookup;
mod summary;
mod conversion;
mod appender;
mod manifest;
mod recovery;
mod store;
mod reclaim;
mod salvage;

pub use appender::{Appender, Unsynced};
pub use block::{count_rows, push_row};
pub use contents::{Contents, RowLocation};
pub use conversion::Replacement;
pub use damage::LostRow;
pub use index_file::IndexPart;
pub use indexed_file::IndexedFile;
pub use manifest::Manifest;
pub use reclaim::{ReclaimPolicy, rewrite_bytes};
pub use row_file::RowFile;
pub use row_key::RowKey;
pub use salvage::{FileList, SalvagedRevision, salvage};
pub use seek::Seek;
pub use store::{Deletions, Revisions};
pub use summary::{RowSummary, Summarizer};
