//! Stages imported data in temporary directories, and installs them in a crash-safe way.
//!
//! The state and the log may be on different file systems, so one rename cannot install both. They
//! are built as `import.tmp`, in `member` and in the log directory. Then both are renamed to
//! `import`, the state last. This is the commit point: once `member/import` exists, the next start
//! finishes the import; until then, it repeats the import. etcd's files are untouched before the
//! commit point, and are only renamed after it.

use std::fs::{self, File, TryLockError};
use std::io;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};

use crate::paths::with_suffix;
use crate::{DataPaths, Error};

/// The directory of data that are being converted.
const UNFINISHED: &str = "import.tmp";
/// The name of that directory once the data are complete.
const COMPLETE: &str = "import";
/// The suffix that etcd's files and directories get after the import.
pub(crate) const BACKUP_SUFFIX: &str = ".etcd";

/// Directories for data that are being converted. They are removed when it is dropped before
/// [`Staging::commit`].
#[derive(Debug)]
pub(crate) struct Staging<'p> {
    paths: &'p DataPaths,
}

impl<'p> Staging<'p> {
    /// Makes empty directories, and removes what an interrupted conversion left.
    pub(crate) fn begin(paths: &'p DataPaths) -> Result<Staging<'p>, Error> {
        for old in etcd_files(paths)? {
            ensure_absent(&with_suffix(&old, BACKUP_SUFFIX))?;
        }
        ensure_absent(&paths.state())?;
        own_log(&paths.log())?.map_or(Ok(()), |own| ensure_absent(&own))?;
        let staging = Staging { paths };
        staging.remove()?;
        for directory in [staging.state(), staging.log()] {
            let created = fs::DirBuilder::new().recursive(true).mode(0o700).create(&directory);
            created.map_err(Error::io(&directory))?;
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
        sync(&log)?;
        sync(&member)?;
        rename(&self.state(), &member.join(COMPLETE))?;
        sync(&member)?;
        finish(self.paths).map(drop)
    }

    fn remove(&self) -> Result<(), Error> {
        let complete_log = self.paths.log().join(COMPLETE);
        for directory in [self.state(), self.log(), complete_log] {
            match fs::remove_dir_all(&directory) {
                Err(error) if error.kind() != io::ErrorKind::NotFound => {
                    return Err(Error::io(&directory)(error));
                }
                _ => {}
            }
        }
        Ok(())
    }
}

impl Drop for Staging<'_> {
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
            let reason = "another process is importing the data of an etcd in it: let it finish";
            Err(Error::data(member, reason))
        }
        // Network file systems do not lock directories.
        Err(TryLockError::Error(_)) => Ok(None),
    }
}

/// Finishes an import that has passed its commit point. Returns whether there was one.
pub(crate) fn finish(paths: &DataPaths) -> Result<bool, Error> {
    let (member, log) = (paths.member(), paths.log());
    let state = member.join(COMPLETE);
    if !exists(&state)? {
        return Ok(false);
    }
    let complete_log = log.join(COMPLETE);
    let has_complete_log = exists(&complete_log)?;
    if !has_complete_log && own_log(&log)?.is_none() {
        let reason = "the log that was imported with this state is elsewhere: give the --wal-dir with \
                      which the import began";
        return Err(Error::data(&state, reason));
    }
    for old in etcd_files(paths)? {
        rename_to_backup(&old)?;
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
    sync(&member)?;
    Ok(true)
}

/// Adds the backup suffix to one of etcd's files or directories. A mount point cannot be renamed,
/// so the files in it are renamed instead.
fn rename_to_backup(old: &Path) -> Result<(), Error> {
    match rename(old, &with_suffix(old, BACKUP_SUFFIX)) {
        Err(Error::Io { source, .. }) if source.kind() == io::ErrorKind::ResourceBusy => {
            for name in names(old)?.into_iter().filter(|name| !name.ends_with(BACKUP_SUFFIX)) {
                let path = old.join(name);
                if path.is_file() {
                    rename(&path, &with_suffix(&path, BACKUP_SUFFIX))?;
                }
            }
            sync(old)
        }
        renamed => renamed,
    }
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

/// Returns a file of this server's log, if the directory contains one.
fn own_log(directory: &Path) -> Result<Option<PathBuf>, Error> {
    if !exists(directory)? {
        return Ok(None);
    }
    let mut names = names(directory)?.into_iter();
    let own = names.find(|name| name == "LOCK" || name.ends_with(".segment"));
    Ok(own.map(|name| directory.join(name)))
}

fn names(directory: &Path) -> Result<Vec<String>, Error> {
    let read = || {
        let names = fs::read_dir(directory)?.map(|entry| Ok(entry?.file_name()));
        names.collect::<io::Result<Vec<_>>>()
    };
    let names = read().map_err(Error::io(directory))?;
    Ok(names.into_iter().filter_map(|name| name.into_string().ok()).collect())
}

fn exists(path: &Path) -> Result<bool, Error> {
    path.try_exists().map_err(Error::io(path))
}

fn rename(from: &Path, to: &Path) -> Result<(), Error> {
    ensure_absent(to)?;
    fs::rename(from, to).map_err(Error::io(from))
}

fn ensure_absent(path: &Path) -> Result<(), Error> {
    match exists(path)? {
        true => Err(Error::data(path, "it is in the way: move it elsewhere and start again")),
        false => Ok(()),
    }
}

/// Syncs a directory recursively.
fn sync_all(directory: &Path) -> Result<(), Error> {
    for name in names(directory)? {
        let path = directory.join(name);
        if path.is_dir() { sync_all(&path)? } else { sync(&path)? }
    }
    sync(directory)
}

/// Syncs a file, or the entries of a directory.
fn sync(path: &Path) -> Result<(), Error> {
    File::open(path).and_then(|file| file.sync_all()).map_err(Error::io(path))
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

    fn build(paths: &DataPaths) -> Staging<'_> {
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
