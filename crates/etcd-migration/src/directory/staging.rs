//! Stages imported data in temporary directories, and installs them in a crash-safe way.
//!
//! The state and the log may be on different file systems, so one rename cannot install both. They
//! are built as `import.tmp`, in `member` and in the log directory. Then both are renamed to
//! `import`, the state last. The commit point is the rename of etcd's database that follows: from then
//! on, the next start finishes the import. Until then it repeats the import, since etcd may have run.

use std::fs::{self, File, TryLockError};
use std::io;
use std::path::{Path, PathBuf};

use crate::database::Database;
use crate::directory::guard;
use crate::directory::paths::BACKUP_SUFFIX;
use crate::files::{self, ensure_absent, exists, names, rename, sync, sync_all, with_suffix};
use crate::{DataPaths, Error};

/// The directory of data that are being converted.
const UNFINISHED: &str = "import.tmp";
/// The name of that directory once the data are complete.
const COMPLETE: &str = "import";
/// The file that tests whether a directory is writable, as in etcd.
const WRITE_PROBE: &str = ".touch";

/// Directories for data that are being converted. They are removed when it is dropped before
/// [`Staging::commit`].
#[derive(Debug)]
pub(crate) struct Staging {
    paths: DataPaths,
}

impl Staging {
    /// Makes empty directories, and removes what an interrupted conversion left.
    pub(crate) fn begin(paths: &DataPaths) -> Result<Staging, Error> {
        ensure_names_are_free(paths)?;
        for directory in changed_directories(paths) {
            ensure_writable(&directory)?;
        }
        let staging = Staging { paths: paths.clone() };
        staging.remove()?;
        for directory in [staging.state(), staging.log()] {
            files::create(&directory)?;
        }
        Ok(staging)
    }

    /// Where the state is built.
    pub(crate) fn state(&self) -> PathBuf {
        self.paths.member().join(UNFINISHED)
    }

    /// Where the log is built.
    pub(crate) fn log(&self) -> PathBuf {
        self.paths.log().join(UNFINISHED)
    }

    /// Installs the converted state and log, which must be closed.
    pub(crate) fn commit(self) -> Result<(), Error> {
        let (member, log) = (self.paths.member(), self.paths.log());
        sync_all(&self.log())?;
        sync_all(&self.state())?;
        rename(&self.log(), &log.join(COMPLETE))?;
        sync(&member)?;
        rename(&self.state(), &member.join(COMPLETE))?;
        finish(&self.paths).map(drop)
    }

    fn remove(&self) -> Result<(), Error> {
        let complete_log = self.paths.log().join(COMPLETE);
        [self.state(), self.log(), complete_log].iter().try_for_each(|it| files::remove(it))
    }
}

impl Drop for Staging {
    fn drop(&mut self) {
        if !self.paths.member().join(COMPLETE).exists() {
            // The next conversion removes what is left, too.
            let _ = self.remove();
            if self.paths.wal_dir.is_none() {
                // This removes the directory only if it is empty.
                let _ = fs::remove_dir(self.paths.log());
            }
        }
    }
}

/// Locks the `member` directory against concurrent imports until the returned file is dropped.
/// Returns `None` if the directory does not exist or cannot be locked.
pub(crate) fn lock(member: &Path) -> Result<Option<File>, Error> {
    let directory = match File::open(member) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        directory => directory.map_err(Error::io(member))?,
    };
    match directory.try_lock() {
        Ok(()) => Ok(Some(directory)),
        Err(TryLockError::WouldBlock) => {
            let reason = "another process is importing the data of an etcd in it, or rolling them back: let it finish";
            Err(Error::data(member, reason))
        }
        // Network file systems do not lock directories.
        Err(TryLockError::Error(_)) => Ok(None),
    }
}

/// Fails if a file has a name that the import needs.
pub(crate) fn ensure_names_are_free(paths: &DataPaths) -> Result<(), Error> {
    for old in etcd_files(paths)? {
        ensure_absent(&with_suffix(&old, BACKUP_SUFFIX))?;
    }
    ensure_absent(&paths.state())?;
    paths.log_files()?.iter().try_for_each(|name| ensure_absent(&paths.log().join(name)))
}

/// The directories of etcd in which an import creates or renames files.
pub(crate) fn changed_directories(paths: &DataPaths) -> impl Iterator<Item = PathBuf> {
    [paths.member(), paths.etcd_snap(), paths.etcd_wal()].into_iter().filter(|it| it.exists())
}

/// Fails if no file can be made in a directory. The renames in it would fail only after the commit point.
fn ensure_writable(directory: &Path) -> Result<(), Error> {
    let probe = directory.join(WRITE_PROBE);
    let written = files::write(&probe, "").and_then(|()| files::remove(&probe));
    written.map_err(|error| Error::data(directory, format!("the import must write there: {error}")))
}

/// Finishes or discards an interrupted import. Returns whether it has finished one.
pub(crate) fn recover(paths: &DataPaths) -> Result<bool, Error> {
    let state = paths.member().join(COMPLETE);
    let database = paths.etcd_database();
    if exists(&state)?
        && paths.original_database().is_some()
        && database.is_file()
        && Database::is_unused_file(&database)?
    {
        // An etcd was started before the guard was in place, and has failed.
        fs::remove_file(&database).map_err(Error::io(&database))?;
        // A mount point stays.
        let _ = fs::remove_dir(paths.etcd_snap());
    }
    if exists(&state)? && paths.etcd_database().is_file() && paths.original_database().is_none() {
        rename(&state, &paths.member().join(UNFINISHED))?;
    }
    finish(paths)
}

/// Finishes an import that has passed its commit point. Returns whether there was one.
fn finish(paths: &DataPaths) -> Result<bool, Error> {
    let (member, log) = (paths.member(), paths.log());
    let state = member.join(COMPLETE);
    if !exists(&state)? {
        return Ok(false);
    }
    let complete_log = log.join(COMPLETE);
    let has_complete_log = exists(&complete_log)?;
    if !has_complete_log && paths.log_files()?.is_empty() {
        let reason = "the log that was imported with this state is elsewhere: give the --wal-dir with \
                      which the import began";
        return Err(Error::data(&state, reason));
    }
    // etcd bootstraps only without a WAL, so the guard comes before the WAL goes.
    let snap = paths.etcd_snap();
    if !unrenamed_files(&snap)?.is_empty() {
        rename_to_backup(&snap)?;
    }
    guard::guard_snap(&snap)?;
    for old in etcd_files(paths)?.iter().filter(|old| **old != snap) {
        rename_to_backup(old)?;
    }
    if has_complete_log {
        for name in names(&complete_log)? {
            rename(&complete_log.join(&name), &log.join(&name))?;
        }
        sync(&log)?;
        fs::remove_dir(&complete_log).map_err(Error::io(&complete_log))?;
    }
    sync(&log)?;
    sync(&member)?;
    rename(&state, &paths.state())?;
    Ok(true)
}

/// Adds the backup suffix to one of etcd's files or directories. A mount point cannot be renamed,
/// so the files in it are renamed instead.
fn rename_to_backup(old: &Path) -> Result<(), Error> {
    match rename(old, &with_suffix(old, BACKUP_SUFFIX)) {
        Err(Error::Io { source, .. }) if source.kind() == io::ErrorKind::ResourceBusy => {
            // In this order the database goes before the snapshot files.
            for path in unrenamed_files(old)?.iter().rev() {
                rename(path, &with_suffix(path, BACKUP_SUFFIX))?;
            }
            sync(old)
        }
        renamed => renamed,
    }
}

/// The files of a directory that lack the backup suffix, sorted.
fn unrenamed_files(directory: &Path) -> Result<Vec<PathBuf>, Error> {
    let names = names(directory)?.into_iter().filter(|name| !name.contains(BACKUP_SUFFIX));
    Ok(names.map(|name| directory.join(name)).filter(|path| path.is_file()).collect())
}

/// Lists etcd's `snap` and `wal` directories. A `--wal-dir` may be a mount point, so its files are
/// listed instead of the directory.
fn etcd_files(paths: &DataPaths) -> Result<Vec<PathBuf>, Error> {
    let mut found = vec![paths.etcd_snap()];
    match &paths.wal_dir {
        None => found.push(paths.etcd_wal()),
        Some(directory) => {
            let names = names(directory)?.into_iter();
            let names = names.filter(|name| name.ends_with(".wal") || name.ends_with(".tmp"));
            found.extend(names.filter(|name| name != UNFINISHED).map(|name| directory.join(name)));
        }
    }
    found.retain(|path| path.exists());
    Ok(found)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Creates a fake etcd data directory, optionally with a separate WAL directory.
    fn etcd(temp_dir: &Path, wal_dir: Option<&str>) -> DataPaths {
        let wal_dir = wal_dir.map(|name| temp_dir.join(name));
        let paths = DataPaths { data_dir: temp_dir.join("data"), wal_dir };
        for directory in [paths.etcd_snap(), paths.etcd_wal()] {
            fs::create_dir_all(directory).expect("a directory");
        }
        fs::write(paths.etcd_snap().join("db"), "database").expect("written");
        fs::write(paths.etcd_wal().join("0.wal"), "log").expect("written");
        paths
    }

    fn build(paths: &DataPaths) -> Staging {
        let staging = Staging::begin(paths).expect("folders");
        fs::write(staging.state().join("rows"), "state").expect("written");
        fs::write(staging.log().join("1.segment"), "entries").expect("written");
        staging
    }

    #[test]
    fn a_committed_import_is_finished_after_a_crash_at_any_step() {
        let temp_dir = tempfile::tempdir().expect("a temporary directory");
        for (number, wal_dir) in [None, Some("wal")].into_iter().enumerate() {
            let temp_dir = temp_dir.path().join(number.to_string());
            let paths = etcd(&temp_dir, wal_dir);
            let backup_snap = with_suffix(&paths.etcd_snap(), BACKUP_SUFFIX);
            let backup_log = match wal_dir {
                None => with_suffix(&paths.etcd_wal(), BACKUP_SUFFIX).join("0.wal"),
                Some(_) => paths.etcd_wal().join("0.wal.etcd"),
            };
            let obstacles = [backup_snap.clone(), paths.log().join("1.segment"), paths.state()];
            let staging = build(&paths);
            // Each obstacle fails one rename, which simulates a crash at that step.
            obstacles.iter().for_each(|path| fs::create_dir_all(path).expect("a directory"));
            staging.commit().expect_err("something is in the way");
            for obstacle in &obstacles {
                assert!(finish(&paths).is_err(), "{}", obstacle.display());
                fs::remove_dir(obstacle).expect("nothing was put into it");
            }
            assert!(finish(&paths).expect("nothing is in the way"));
            assert!(!finish(&paths).expect("nothing is left to do"));
            let read = |path: PathBuf| fs::read_to_string(path).expect("a file");
            assert_eq!(read(paths.state().join("rows")), "state");
            assert_eq!(read(paths.log().join("1.segment")), "entries");
            assert_eq!(
                (read(backup_snap.join("db")), read(backup_log)),
                ("database".into(), "log".into())
            );
        }
    }

    #[test]
    fn an_import_is_discarded_while_etcd_can_still_run() {
        let temp_dir = tempfile::tempdir().expect("a temporary directory");
        let paths = etcd(temp_dir.path(), None);
        let (staging, obstacle) = (build(&paths), with_suffix(&paths.etcd_snap(), BACKUP_SUFFIX));
        fs::create_dir(&obstacle).expect("a directory");
        staging.commit().expect_err("something is in the way");
        fs::remove_dir(obstacle).expect("it is empty");
        assert!(!recover(&paths).expect("readable"));
        build(&paths).commit().expect("the import is repeated");
    }

    #[test]
    fn finishing_an_import_needs_the_same_wal_dir() {
        let temp_dir = tempfile::tempdir().expect("a temporary directory");
        let paths = etcd(temp_dir.path(), Some("wal"));
        let staging = build(&paths);
        fs::create_dir(with_suffix(&paths.etcd_snap(), BACKUP_SUFFIX)).expect("a directory");
        staging.commit().expect_err("something is in the way");
        fs::remove_dir(with_suffix(&paths.etcd_snap(), BACKUP_SUFFIX)).expect("it is empty");
        let elsewhere = DataPaths { wal_dir: None, ..paths.clone() };
        let error = finish(&elsewhere).expect_err("the log is not there").to_string();
        assert!(error.contains("--wal-dir"), "{error}");
        assert!(finish(&paths).expect("the log is found"));
    }

    #[test]
    fn an_uncommitted_import_leaves_no_files() {
        let temp_dir = tempfile::tempdir().expect("a temporary directory");
        let paths = etcd(temp_dir.path(), Some("wal"));
        drop(build(&paths));
        assert_eq!(names(&paths.member()).expect("readable"), ["snap"]);
        assert_eq!(names(&paths.log()).expect("readable"), ["0.wal"]);
        let within = DataPaths { wal_dir: None, ..paths.clone() };
        drop(build(&within));
        assert_eq!(names(&within.member()).expect("readable"), ["snap"]);
        fs::create_dir(paths.state()).expect("a directory");
        assert!(Staging::begin(&paths).is_err(), "there is a state already");
    }
}
