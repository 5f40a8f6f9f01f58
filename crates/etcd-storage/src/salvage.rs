//! Reads all that is readable of a stopped member, and changes nothing on disk.

use std::path::{Path, PathBuf};

use rocksdb::{DB, ReadOptions};

use crate::column_families::{self, Family};
use crate::generations::Generations;
use crate::salvaged::Salvaged;
use crate::{Error, Seek, Table, TableId, log, revisions, scan};

/// Reads the state in the directory `state` and the log in `log`, and goes on after damage.
///
/// # Errors
/// `InUse` if a member runs on them, or `Io` if the state's directory cannot be read.
pub fn salvage(state: &Path, log: &Path, mut visit: impl FnMut(Salvaged<'_>)) -> Result<(), Error> {
    let _lock = log::lock_to_read(log)?;
    let directory = generation(state, &mut visit)?;
    let db = column_families::open_to_read(&directory);
    let db = db.map_err(|error| visit(Salvaged::Damage(error))).ok();
    for table in Table::ALL.into_iter().filter(|table| *table != Table::Key) {
        if db.as_ref().is_none_or(|db| read_table(db, table, &mut visit).is_err()) {
            let reason = format!("rows of the table {} are lost", table.name());
            visit(Salvaged::Damage(Error::damaged(&directory, reason)));
        }
    }
    revisions::salvage(&directory, db.as_ref(), &mut visit);
    log::salvage(log, &mut visit);
    Ok(())
}

/// The current generation, or else the oldest: a later one may be incomplete.
fn generation(state: &Path, visit: &mut impl FnMut(Salvaged<'_>)) -> Result<PathBuf, Error> {
    let entries = state.read_dir().map_err(|error| Error::from_io(state, &error))?;
    let oldest = entries.flatten().filter_map(|it| it.file_name().to_str()?.parse().ok()).min();
    let generations = Generations::open(state)?;
    let current = generations.current().map_err(|error| visit(Salvaged::Damage(error)));
    let number = current.ok().flatten().or(oldest);
    Ok(generations.path(number.ok_or_else(|| Error::foreign(state, "it has no state"))?))
}

fn read_table(
    db: &DB,
    table: Table,
    visit: &mut impl FnMut(Salvaged<'_>),
) -> Result<(), rocksdb::Error> {
    let mut options = ReadOptions::default();
    options.set_iterate_upper_bound(TableId::from(table).end());
    let rows = db.raw_iterator_cf_opt(Family::Others.handle(db), options);
    scan::scan(rows, table.into(), &[], |key, value| {
        visit(Salvaged::Row { table, key, value });
        Seek::Next
    })
}
