//! Reads all that is readable of a stopped member, and changes nothing on disk.

mod sst_block;
mod tables;

use std::path::{Path, PathBuf};

use etcd_revisions::FileList;

use self::tables::Tables;
use crate::salvage_findings::Salvaged;
use crate::state::directories::Generations;
use crate::{Error, Table, manifest};

/// Reads the state in the directory `state` and the log in `log`, and goes on after damage.
///
/// # Errors
/// `InUse` if a member runs on them, or `Io` if the state's directory cannot be read.
pub fn salvage(state: &Path, log: &Path, mut visit: impl FnMut(Salvaged<'_>)) -> Result<(), Error> {
    let _lock = etcd_raft_log::lock_to_read(log)?;
    let directory = generation(state, &mut visit)?;
    let tables = Tables::open(&directory, &mut visit);
    for table in Table::ALL.into_iter().filter(|table| *table != Table::Key) {
        if tables.as_ref().is_none_or(|tables| !tables.read(table, &mut visit)) {
            let reason = format!("rows of the table {} are lost", table.name());
            visit(Salvaged::Damage(Error::damaged(&directory, reason)));
            visit(Salvaged::IncompleteTable(table));
        }
    }
    let list = tables.as_ref().map_or(FileList::Lost, |tables| file_list(&directory, tables));
    etcd_revisions::salvage(&directory, list, &mut |found| visit(Salvaged::of_revisions(found)));
    etcd_raft_log::salvage(log, &mut |found| visit(Salvaged::of_log(found)));
    Ok(())
}

fn file_list(directory: &Path, tables: &Tables) -> FileList {
    match manifest::read(directory, &tables.db) {
        Ok(manifest) if tables.has_lost_file => FileList::Partial(manifest),
        Ok(manifest) => FileList::Current(manifest),
        Err(_) => FileList::Lost,
    }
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
