//! Keeps a server from bootstrapping an empty cluster in a directory whose data it cannot see.
//!
//! A guard takes the place of a directory that the server needs. A text file as `member` stops every
//! server. A dangling link as `member/snap` stops only etcd: releases 0.1.0 and 0.1.1 refuse what
//! exists there, but do not see the link.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::Path;

use rustix::fs::{CWD, RenameFlags, renameat_with};

use crate::database::Database;
use crate::{DataPaths, Error, files};

/// The file in `member` that explains the link.
pub(crate) const NOTE: &str = "NOT-FOR-ETCD";
const NOT_FOR_ETCD: &str = "\
This directory has the format of etcd-rust: the data are in member/state, and in member/log or --wal-dir.
etcd would start empty here. The link member/snap prevents that, so do not remove it.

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

/// Makes etcd refuse a data directory of this server.
///
/// # Errors
/// An I/O error occurs, or the directory has data of an etcd.
pub fn guard_against_etcd(paths: &DataPaths) -> Result<(), Error> {
    let database = paths.etcd_database();
    if database.is_file() && Database::open(&database)?.is_unused()? {
        files::remove(&database)?;
    }
    guard_snap(&paths.etcd_snap())
}

pub(crate) fn guard_snap(snap: &Path) -> Result<(), Error> {
    let database = snap.join("db");
    files::ensure_absent(&database)?;
    // A directory may be a mount point.
    let link = if snap.is_dir() { &database } else { snap };
    if !is_guard(link) {
        match symlink(format!("see/{NOTE}"), link) {
            // Some file systems have no links.
            Err(_) if link == snap => files::write(snap, NOT_FOR_ETCD)?,
            linked => linked.map_err(Error::io(link))?,
        }
        files::copy_owner(files::parent(link), link)?;
        files::sync(files::parent(link))?;
    }
    let note = snap.with_file_name(NOTE);
    if note.exists() { Ok(()) } else { files::write(&note, NOT_FOR_ETCD) }
}

/// Whether there is a file or a dangling link.
pub(crate) fn is_guard(path: &Path) -> bool {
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
    if is_guard(guard) {
        if renameat_with(CWD, directory, CWD, guard, RenameFlags::EXCHANGE).is_ok() {
            files::sync(files::parent(guard))?;
            return fs::remove_file(directory).map_err(Error::io(directory));
        }
        fs::remove_file(guard).map_err(Error::io(guard))?;
    }
    files::rename(directory, guard)
}

/// Fails if a command has begun to write the directory, and has not finished.
pub(crate) fn ensure_complete(paths: &DataPaths) -> Result<(), Error> {
    let member = paths.member();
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
