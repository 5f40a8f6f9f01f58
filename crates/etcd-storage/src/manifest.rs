//! Keeps the manifest of the revision files in RocksDB, so that one flush covers it and the tables.

use std::path::Path;

use etcd_revisions::{Appender, Manifest, Revisions};
use rocksdb::{ColumnFamily, DB, Direction, IteratorMode, WriteBatch};

use crate::tables::column_families::Family;
use crate::{Error, engine_error};

/// Opens the files in `directory` that the manifest in `db` lists. Changes nothing on disk.
pub(crate) fn open_revisions(
    directory: &Path,
    db: &DB,
    cache_bytes: usize,
) -> Result<Revisions, Error> {
    Revisions::open(directory, read(directory, db)?, cache_bytes)
}

/// Reads the manifest of the files in `directory`.
pub(crate) fn read(directory: &Path, db: &DB) -> Result<Manifest, Error> {
    let family = Family::Others.handle(db);
    let with_path = |error: rocksdb::Error| engine_error::from_rocksdb(directory, &error);
    let get = |key: &[u8]| db.get_cf(family, key).map_err(with_path);
    let rows_from = |key: &[u8]| {
        let rows = db.iterator_cf(family, IteratorMode::From(key, Direction::Forward));
        rows.map(move |row| row.map_err(with_path))
    };
    Manifest::read(directory, get, rows_from)
}

/// Adds what changed in the manifest since the last flush to the write of a flush.
pub(crate) fn put(appender: &mut Appender, write: &mut WriteBatch, family: &ColumnFamily) {
    appender.put_manifest(|key, value| match value {
        Some(value) => write.put_cf(family, key, value),
        None => write.delete_cf(family, key),
    });
}
