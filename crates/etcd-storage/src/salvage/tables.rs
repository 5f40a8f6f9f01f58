//! Opens a RocksDB that may be damaged, and reads what is left of its tables.

use std::path::Path;
use std::{fs, io};

use rocksdb::{DB, ReadOptions};
use tempfile::TempDir;

use super::sst_block;
use crate::salvage_findings::Salvaged;
use crate::tables::column_families::{self, Family};
use crate::{Error, Table, TableId, engine_error};

/// The most blocks that are corrected.
const MAX_CORRECTIONS: usize = 16;

/// The database, or a mended copy of it.
pub(super) struct Tables {
    pub(super) db: DB,
    /// Whether it lacks an SST file, or may.
    pub(super) has_lost_file: bool,
    /// Dropped last, when the files are closed.
    _copy: Option<TempDir>,
}

impl Tables {
    /// `None` if nothing can be read.
    pub(super) fn open(directory: &Path, visit: &mut dyn FnMut(Salvaged<'_>)) -> Option<Tables> {
        let mut error = match open_verified(directory) {
            Ok(db) => return Some(Tables { db, has_lost_file: false, _copy: None }),
            Err(error) => error,
        };
        let copy = link(directory).map_err(|error| Error::from_io(directory, &error));
        let copy = copy.map_err(|error| visit(Salvaged::Damage(error))).ok()?;
        for _ in 0..MAX_CORRECTIONS {
            let Some(name) = sst_block::correct(copy.path(), &error.to_string()) else { break };
            visit(Salvaged::Corrected(&directory.join(name)));
            match open_verified(copy.path()) {
                Ok(db) => return Some(Tables { db, has_lost_file: false, _copy: Some(copy) }),
                Err(next) => error = next,
            }
        }
        let (Error::Damaged { reason, .. } | Error::Io { reason, .. }) = error else {
            visit(Salvaged::Damage(error));
            return None;
        };
        let reason = reason.replace(&*copy.path().to_string_lossy(), &directory.to_string_lossy());
        let is_sst_named = reason.contains(".sst");
        visit(Salvaged::Damage(Error::damaged(directory, reason)));
        if let Ok(db) = column_families::open_to_read(copy.path()) {
            return Some(Tables { db, has_lost_file: false, _copy: Some(copy) });
        }
        let db = column_families::repair(copy.path()).ok()?;
        // A repair moves the files that it cannot read there. Where the list has vanished, other files may have too.
        let has_lost_file = is_sst_named
            || column_families::has_sst_files(&copy.path().join("lost"))
            || !has_list(directory);
        let reason = match has_lost_file {
            true => {
                "a file of its tables is lost: leases, users, roles and permissions may be missing or old"
            }
            false => "its tables were read without the damaged list of their files",
        };
        visit(Salvaged::Damage(Error::damaged(directory, reason)));
        if has_lost_file {
            visit(Salvaged::LostTableFile);
        }
        Some(Tables { db, has_lost_file, _copy: Some(copy) })
    }

    /// Passes the rows before the first damaged block and after the last to `visit`. Returns
    /// whether the table is intact.
    pub(super) fn read(&self, table: Table, visit: &mut dyn FnMut(Salvaged<'_>)) -> bool {
        let open = |start: Vec<u8>| {
            let mut options = ReadOptions::default();
            options.set_iterate_lower_bound(start);
            options.set_iterate_upper_bound(TableId::from(table).end());
            self.db.raw_iterator_cf_opt(Family::Others.handle(&self.db), options)
        };
        let mut unread = TableId::from(table).row(&[]);
        let mut rows = open(unread.clone());
        rows.seek_to_first();
        while let Some((row, value)) = rows.item() {
            visit(Salvaged::Row { table, key: &row[1..], value });
            unread = [row, &[0]].concat();
            rows.next();
        }
        if rows.status().is_ok() {
            return true;
        }
        let (mut rows, mut last) = (open(unread), Vec::new());
        rows.seek_to_last();
        while let Some((row, value)) = rows.item() {
            last.push((row[1..].to_vec(), value.to_vec()));
            rows.prev();
        }
        last.iter().rev().for_each(|(key, value)| visit(Salvaged::Row { table, key, value }));
        false
    }
}

fn open_verified(directory: &Path) -> Result<DB, Error> {
    let db = column_families::open_to_read(directory)?;
    column_families::verify(&db).map_err(|error| engine_error::from_rocksdb(directory, &error))?;
    Ok(db)
}

/// Whether the files that list the SST files exist.
fn has_list(directory: &Path) -> bool {
    let mut names =
        fs::read_dir(directory).into_iter().flatten().flatten().map(|it| it.file_name());
    directory.join("CURRENT").exists()
        && names.any(|it| it.to_string_lossy().starts_with("MANIFEST-"))
}

/// A directory with links to the SST files, which RocksDB never writes to, and copies of those that list them.
fn link(directory: &Path) -> io::Result<TempDir> {
    let copy = TempDir::with_prefix("salvage.")?;
    for entry in fs::read_dir(std::path::absolute(directory)?)? {
        let entry = entry?;
        let (name, to) = (entry.file_name(), copy.path().join(entry.file_name()));
        let name = name.to_string_lossy();
        if name.ends_with(".sst") {
            std::os::unix::fs::symlink(entry.path(), to)?;
        } else if name == "CURRENT" || name.starts_with("MANIFEST-") {
            fs::write(to, etcd_disk::read_around_errors(&entry.path())?)?;
        }
    }
    Ok(copy)
}
