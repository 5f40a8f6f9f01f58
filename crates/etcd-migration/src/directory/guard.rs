//! Keeps a server from bootstrapping an empty cluster in a directory whose data it cannot see.
//!
//! A guard has the wrong type for its name. A text file as `member` stops every server. A text file as
//! `member/snap` stops only etcd, and makes every copy of `member/snap/db` fail.
//!
//! Where `snap` must stay a directory, as a mount point or during a rollback, `snap/db` is a directory instead.
//! It holds a note, so that no copy drops it for being empty.

use std::path::Path;

use rustix::fs::{CWD, RenameFlags, renameat_with};
use rustix::io::Errno;

use crate::database::Database;
use crate::directory::paths::DATABASE;
use crate::files::{PARTIAL_SUFFIX, with_suffix};
use crate::{DataPaths, Error, files};

/// The file that explains the directory `member/snap/db`.
const NOTE: &str = "NOT-FOR-ETCD";
const NOT_FOR_ETCD: &str = "\
This member has the format of etcd-rust: the data are in member/state, and in member/log or --wal-dir.
etcd would start empty here. member/snap prevents that, so do not remove it.

To go back to etcd, stop all members, and run for each:  etcdutl rollback --data-dir DIR [--wal-dir DIR]
In place of member/snap/db, copy the whole directory:    etcdutl snapshot restore DIR
";

const INCOMPLETE: &str =
    "etcdutl has not finished this directory: wait for the command, or run it again";

const UNDELIVERED: &str = "an export with --member and --wal-dir is finished on that member's host, by \
                           `etcdutl rollback --data-dir DIR --wal-dir DIR`";

/// The name of the `member` directory of an export until its WAL is in the `--wal-dir`.
pub(crate) const EXPORT: &str = "member.export";
/// The name of the `member` directory until it is complete.
pub(crate) const UNFINISHED: &str = "member.tmp";
/// The directory in `member` of a rollback that must be finished.
pub(crate) const ROLLBACK: &str = "rollback";
/// The directory of a recovery that must be finished. It is in the data directory, or in `member`.
pub(crate) const RECOVERY: &str = "recovery.committed";

/// Makes etcd refuse a data directory of this server.
///
/// # Errors
/// An I/O error occurs, or the directory has data of an etcd.
pub fn guard_against_etcd(paths: &DataPaths) -> Result<(), Error> {
    remove_unused_database(paths)?;
    guard_snap(&paths.etcd_snap())
}

/// Removes the empty database that an etcd leaves when it fails to start without a guard.
pub(crate) fn remove_unused_database(paths: &DataPaths) -> Result<(), Error> {
    let database = paths.etcd_database();
    if database.is_file() && Database::is_unused_file(&database)? {
        files::remove(&database)?;
    }
    Ok(())
}

/// Makes `snap` a text file, unless it is a mount point or has other files than an earlier guard.
pub(crate) fn guard_snap(snap: &Path) -> Result<(), Error> {
    let partial = with_suffix(snap, PARTIAL_SUFFIX);
    files::remove(&partial)?;
    // Format 3 has this note beside a dangling link.
    files::remove(&snap.with_file_name(NOTE))?;
    if snap.is_file() {
        return Ok(());
    }
    if !snap.is_dir() {
        return files::write(snap, NOT_FOR_ETCD);
    }
    guard_database(snap)?;
    if files::is_elsewhere(snap)
        || files::names(snap)? != [DATABASE]
        || files::names(&snap.join(DATABASE))? != [NOTE]
    {
        return Ok(());
    }
    files::write(&partial, NOT_FOR_ETCD)?;
    exchange(&partial, snap)
}

/// Makes `snap` a directory that can take etcd's files, with a guard in the place of the database.
pub(crate) fn guard_database(snap: &Path) -> Result<(), Error> {
    let partial = with_suffix(snap, PARTIAL_SUFFIX);
    files::remove(&partial)?;
    if is_file_guard(snap) {
        guard_database(&partial)?;
        return exchange(&partial, snap);
    }
    let database = snap.join(DATABASE);
    if database.is_file() {
        return files::ensure_absent(&database);
    }
    // Format 3 has a dangling link here if `snap` is a mount point.
    if is_file_guard(&database) {
        files::remove(&database)?;
    }
    files::create_like(files::parent(snap), snap)?;
    files::create_like(snap, &database)?;
    let note = database.join(NOTE);
    if note.exists() { Ok(()) } else { files::write(&note, NOT_FOR_ETCD) }
}

/// Puts `new` in the place of a guard, atomically if the file system can. A crash may leave the guard under the
/// name `new`.
fn exchange(new: &Path, guard: &Path) -> Result<(), Error> {
    if renameat_with(CWD, new, CWD, guard, RenameFlags::EXCHANGE).is_ok() {
        files::sync(files::parent(guard))?;
        return files::remove(new);
    }
    files::remove(guard)?;
    files::rename(new, guard)
}

/// Moves etcd's database `from` into the place of the guard in `snap`, atomically if the file system
/// can. A crash may leave the guard under the name `from`, or as `db.part`.
pub(crate) fn install_database(from: &Path, snap: &Path) -> Result<(), Error> {
    let guard = snap.join(DATABASE);
    match renameat_with(CWD, from, CWD, &guard, RenameFlags::EXCHANGE) {
        Ok(()) => {
            files::sync(snap)?;
            files::remove(from)
        }
        Err(Errno::XDEV) if files::parent(from) != snap => {
            install_database(&files::copy_partial(from, &guard)?, snap)
        }
        Err(_) => {
            files::remove(&guard)?;
            files::rename(from, &guard)
        }
    }
}

/// Whether there is a file or a dangling link.
fn is_file_guard(path: &Path) -> bool {
    path.is_file() || path.is_symlink() && !path.exists()
}

/// Creates a data directory that every server refuses until it is [`replace`]d.
pub(crate) fn reserve(data_dir: &Path) -> Result<(), Error> {
    let member = data_dir.join("member");
    if member.is_file() {
        return Ok(());
    }
    files::ensure_absent(&member)?;
    files::create(data_dir)?;
    files::write(&member, &format!("{INCOMPLETE}\n{UNDELIVERED}\n"))
}

/// Puts a directory in the place of a guard, atomically if the file system can.
pub(crate) fn replace(guard: &Path, directory: &Path) -> Result<(), Error> {
    if is_file_guard(guard) { exchange(directory, guard) } else { files::rename(directory, guard) }
}

/// Fails if a command has begun to write the directory, and has not finished.
pub(crate) fn ensure_complete(paths: &DataPaths) -> Result<(), Error> {
    let member = paths.member();
    if [&paths.data_dir, &member].iter().any(|it| it.join(RECOVERY).exists()) {
        let reason = "`etcdutl member` has not finished: wait for the command, or run it again";
        return Err(Error::data(&member, reason));
    }
    if paths.data_dir.join(EXPORT).is_dir() {
        return Err(Error::data(&member, UNDELIVERED));
    }
    if member.is_file() || !member.exists() && paths.data_dir.join(UNFINISHED).exists() {
        return Err(Error::data(&member, INCOMPLETE));
    }
    if member.join(ROLLBACK).exists() {
        let reason = "a rollback was interrupted: run `etcdutl rollback` again";
        return Err(Error::data(&member, reason));
    }
    Ok(())
}
