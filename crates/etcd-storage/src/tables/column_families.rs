//! The RocksDB database, which holds all tables but the revisions.

use std::path::{Path, PathBuf};

use rocksdb::checkpoint::Checkpoint;
use rocksdb::{
    ColumnFamily, DB, DEFAULT_COLUMN_FAMILY_NAME, FlushOptions, InfoLogger, LogLevel, Options,
    ReadOptions, WaitForCompactOptions, WriteBatch, WriteOptions,
};

use crate::{Error, engine_error};

/// Options that keep RocksDB from flushing on its own when it is closed or recovers from an error.
const MANUAL_FLUSH_ONLY: &str = "avoid_flush_during_shutdown=true;max_bgerror_resume_count=0";
/// Options with which each flush and compaction writes a new manifest, and puts it in place with a rename. A power cut
/// can tear an append, and RocksDB then refuses the whole manifest.
const REPLACE_MANIFEST: &str =
    "max_manifest_file_size=1;max_manifest_space_amp_pct=0;manifest_preallocation_size=0";
/// The option with the number of files at level 0 that starts a compaction.
const COMPACTION_TRIGGER: &str = "level0_file_num_compaction_trigger";
/// The option that turns compactions off.
const DISABLE_COMPACTIONS: &str = "disable_auto_compactions";

/// Bytes of rows that are copied in one write.
const COPY_BATCH_BYTES: usize = 1 << 20;

/// A column family. Format versions 1 and 2 have these three.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Family {
    /// Empty, but RocksDB requires it.
    Default,
    /// All tables but [`Table::Key`].
    Others,
    /// Empty. Programs that are older than the format do not know its name, and so refuse to open
    /// the database.
    Barrier,
}

impl Family {
    pub(crate) const ALL: [Family; 3] = [Family::Default, Family::Others, Family::Barrier];

    fn name(self) -> &'static str {
        match self {
            Family::Default => DEFAULT_COLUMN_FAMILY_NAME,
            Family::Others => "others",
            Family::Barrier => "revisions-in-files",
        }
    }

    pub(crate) fn handle(self, db: &DB) -> &ColumnFamily {
        db.cf_handle(self.name()).expect("the database was opened with all column families")
    }
}

/// Opens a database for writes; `options` returns the options of a column family, which also say
/// whether a missing database is created.
pub(crate) fn open(options: impl Fn(Family) -> Options, path: &Path) -> Result<DB, Error> {
    let with_path = |error: rocksdb::Error| engine_error::from_rocksdb(path, &error);
    let settings = [MANUAL_FLUSH_ONLY, REPLACE_MANIFEST].join(";");
    let mut db_options =
        options(Family::Default).get_options_from_string(settings).map_err(with_path)?;
    db_options.create_missing_column_families(true);
    // There is no write-ahead log, so one flush must cover all column families.
    db_options.set_atomic_flush(true);
    let families = Family::ALL.map(|family| (family.name(), options(family)));
    DB::open_cf_with_opts(&db_options, path, families).map_err(with_path)
}

/// Opens a database for reads only. Changes nothing on disk.
pub(crate) fn open_to_read(path: &Path) -> Result<DB, Error> {
    let families = Family::ALL.map(Family::name);
    let mut options = Options::default();
    // RocksDB aborts the process if it cannot start a thread.
    options.set_max_file_opening_threads(1);
    let db = DB::open_cf_for_read_only(&options, path, families, false);
    db.map_err(|error| engine_error::from_opening(path, &error))
}

/// Lists the intact SST files of a directory anew, and opens them for reads. Only [`Family::Others`] is there then.
pub(crate) fn repair(path: &Path) -> Result<DB, rocksdb::Error> {
    DB::repair(&Options::default(), path)?;
    DB::open_cf_for_read_only(&Options::default(), path, [Family::Others.name()], false)
}

/// Whether a directory has SST files. RocksDB creates the first one at the first flush.
pub(crate) fn has_sst_files(path: &Path) -> bool {
    sst_files(path).next().is_some()
}

fn sst_files(path: &Path) -> impl Iterator<Item = PathBuf> {
    let entries = std::fs::read_dir(path).into_iter().flatten().flatten();
    entries.map(|entry| entry.path()).filter(|file| file.extension().is_some_and(|it| it == "sst"))
}

/// Explains an error of a read that took no lock: returns `InUse` if another process has the
/// database open, since its files change then, and otherwise `error`.
///
/// It tries to create a database there. RocksDB first takes the lock, and then fails because there
/// is one.
pub(crate) fn in_use_or(path: &Path, error: Error) -> Error {
    let mut options = Options::default();
    options.set_error_if_exists(true);
    // Otherwise RocksDB would create a log file.
    options.set_info_logger(InfoLogger::new_callback_logger(LogLevel::Fatal, |_, _| {}));
    match DB::open(&options, path).map_err(|error| engine_error::from_rocksdb(path, &error)) {
        Err(in_use @ Error::InUse { .. }) => in_use,
        _ => error,
    }
}

/// Reads every row, which makes RocksDB verify the checksum of every block.
pub(crate) fn verify(db: &DB) -> Result<(), rocksdb::Error> {
    for family in Family::ALL.map(|family| family.handle(db)) {
        let mut options = ReadOptions::default();
        options.fill_cache(false);
        let mut rows = db.raw_iterator_cf_opt(family, options);
        rows.seek_to_first();
        while rows.valid() {
            rows.next();
        }
        rows.status()?;
    }
    Ok(())
}

/// Starts to flush the memtables of all column families, as one atomic flush: the applied position
/// must reach the disk together with the changes up to it. Later writes are not part of the flush.
pub(crate) fn start_flush(db: &DB) -> Result<(), rocksdb::Error> {
    let families = Family::ALL.map(|family| family.handle(db));
    let mut options = FlushOptions::default();
    options.set_wait(false);
    db.flush_cfs_opt(&families, &options)
}

/// Waits until a flush that was started is complete.
pub(crate) fn wait_for_flush(db: &DB) -> Result<(), rocksdb::Error> {
    db.wait_for_compact(&WaitForCompactOptions::default())
}

/// Turns RocksDB's own compactions on or off.
pub(crate) fn set_auto_compaction(db: &DB, is_on: bool) -> Result<(), rocksdb::Error> {
    let disable = if is_on { "false" } else { "true" };
    db.set_options_cf(Family::Others.handle(db), &[(DISABLE_COMPACTIONS, disable)])
}

/// Compacts all files, so that deleted and replaced rows take no space.
///
/// `CompactRange` would flush first. Instead, it lets a single file at level 0 start a compaction,
/// which usually takes four. RocksDB's own compactions must be [on](set_auto_compaction).
pub(crate) fn compact(db: &DB) -> Result<(), rocksdb::Error> {
    let family = Family::Others.handle(db);
    db.set_options_cf(family, &[(COMPACTION_TRIGGER, "1")])?;
    let compacted = db.wait_for_compact(&WaitForCompactOptions::default());
    db.set_options_cf(family, &[(COMPACTION_TRIGGER, "4")])?;
    compacted
}

/// Creates a copy of what the last flush wrote, by hard links.
pub(crate) fn checkpoint(db: &DB, directory: &Path) -> Result<(), rocksdb::Error> {
    // RocksDB flushes before a checkpoint if its write-ahead log is longer than this.
    Checkpoint::new(db)?.create_checkpoint_with_log_size(directory, u64::MAX)
}

/// Creates the same copy row by row, for file systems without hard links.
pub(crate) fn copy(path: &Path, directory: &Path) -> Result<(), Error> {
    let with_path = |error: rocksdb::Error| engine_error::from_rocksdb(directory, &error);
    // A second, read-only instance sees the files only, and not the memtables.
    let flushed = open_to_read(path)?;
    let mut options = Options::default();
    options.create_if_missing(true);
    let copy = open(|_| options.clone(), directory)?;
    let mut without_wal = WriteOptions::default();
    without_wal.disable_wal(true);
    for family in Family::ALL {
        let mut batch = WriteBatch::default();
        let mut rows = flushed.raw_iterator_cf(family.handle(&flushed));
        rows.seek_to_first();
        while let Some((row, value)) = rows.item() {
            batch.put_cf(family.handle(&copy), row, value);
            if batch.size_in_bytes() >= COPY_BATCH_BYTES {
                copy.write_opt(std::mem::take(&mut batch), &without_wal).map_err(with_path)?;
            }
            rows.next();
        }
        rows.status().map_err(|error| engine_error::from_rocksdb(path, &error))?;
        copy.write_opt(batch, &without_wal).map_err(with_path)?;
    }
    start_flush(&copy).and_then(|()| wait_for_flush(&copy)).map_err(with_path)
}

/// Removes SST files that the database does not list: a compaction that failed has left them. The
/// database must not be open. RocksDB removes them too, but only after it has created other files,
/// for which a full disk has no room.
pub(crate) fn remove_unlisted_sst_files(path: &Path) -> Result<(), Error> {
    let listed = open_to_read(path)?.live_files();
    let listed = listed.map_err(|error| engine_error::from_rocksdb(path, &error))?;
    let listed: Vec<_> = listed.iter().map(|file| file.name.trim_start_matches('/')).collect();
    for file in sst_files(path) {
        let name = file.file_name().and_then(|name| name.to_str()).unwrap_or_default();
        if !listed.contains(&name) {
            let removed = std::fs::remove_file(&file);
            tracing::info!(path = %file.display(), ok = removed.is_ok(), "removed an unlisted SST file");
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Table, TableId};

    fn read(db: &DB, key: &[u8]) -> Option<Vec<u8>> {
        db.get_cf(Family::Others.handle(db), TableId::from(Table::Lease).row(key))
            .expect("readable")
    }

    #[test]
    fn a_copy_without_links_holds_what_was_flushed() {
        let directory = tempfile::tempdir().expect("a directory");
        let (path, other) = (directory.path().join("state"), directory.path().join("copy"));
        let mut options = Options::default();
        options.create_if_missing(true);
        let db = open(|_| options.clone(), &path).expect("a state");
        let mut without_wal = WriteOptions::default();
        without_wal.disable_wal(true);
        let put = |key: &[u8]| {
            let others = Family::Others.handle(&db);
            let row = TableId::from(Table::Lease).row(key);
            db.put_cf_opt(others, row, vec![7; 3000], &without_wal).expect("written");
        };
        (0..1000_u32).for_each(|key| put(&key.to_be_bytes()));
        start_flush(&db).and_then(|()| wait_for_flush(&db)).expect("flushed");
        put(b"later");
        copy(&path, &other).expect("copied");
        let copied = open_to_read(&other).expect("readable");
        let contains = |key: &[u8]| read(&copied, key).is_some();
        assert!((0..1000_u32).all(|key| contains(&key.to_be_bytes())));
        assert!(!contains(b"later"), "it is not flushed yet");
    }

    #[test]
    fn only_unlisted_sst_files_are_removed() {
        let directory = tempfile::tempdir().expect("a directory");
        let path = directory.path().join("state");
        let mut options = Options::default();
        options.create_if_missing(true);
        {
            let db = open(|_| options.clone(), &path).expect("a state");
            let others = Family::Others.handle(&db);
            for value in [b"1", b"2"] {
                db.put_cf(others, TableId::from(Table::Lease).row(b"k"), value).expect("written");
                start_flush(&db).and_then(|()| wait_for_flush(&db)).expect("flushed");
            }
        }
        let listed: Vec<_> = sst_files(&path).collect();
        assert!(!listed.is_empty());
        let unlisted = path.join("000999.sst");
        std::fs::write(&unlisted, "half a table").expect("written");
        remove_unlisted_sst_files(&path).expect("removed");
        assert!(!unlisted.exists());
        assert!(listed.iter().all(|file| file.exists()), "{listed:?}");
        let db = open_to_read(&path).expect("the state is intact");
        assert_eq!(read(&db, b"k").as_deref(), Some(&b"2"[..]));
    }
}
