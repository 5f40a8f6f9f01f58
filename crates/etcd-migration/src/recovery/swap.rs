//! Moves a member's files to `replaced-N`, and new ones into their place. Every step can be repeated.
//!
//! `replaced-N` is a data directory with its log inside.

use std::fs;
use std::io::ErrorKind;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

use super::join::JOIN;
use super::layout::{self, LOST_AND_FOUND};
use crate::directory::etcd_version::ORIGIN;
use crate::directory::guard::{self, RECOVERY};
use crate::directory::paths::DATABASE;
use crate::{DataPaths, Error, files};

const UNFINISHED: &str = "recovery.tmp";
const KEPT_PREFIX: &str = "replaced-";
/// The names of this server's log and of etcd's in `member`.
const LOGS: [&str; 2] = ["log", "wal"];
/// The name of the plan while the old files are moved away.
const PLAN: &str = "plan";
/// Its name from then on: whatever is in the member's directories is new.
const INSTALLING: &str = "installing";

#[derive(Debug)]
pub(super) struct Swap {
    paths: DataPaths,
    /// Where the new and the old data wait. It is on the file system of `member`.
    home: PathBuf,
}

#[derive(Serialize, Deserialize)]
struct Plan {
    /// The name of the directory for the old files.
    kept: String,
    has_wal_dir: bool,
}

impl Swap {
    pub(super) fn of(paths: &DataPaths) -> Result<Swap, Error> {
        if files::is_elsewhere(&paths.state()) {
            let reason =
                "it is a mount point or a link: make that the data directory or `member` instead";
            return Err(Error::data(&paths.state(), reason));
        }
        let member = paths.member();
        if member.is_symlink() && !member.exists() {
            return Err(Error::data(
                &member,
                "this link leads nowhere: mount its disk, or remove it",
            ));
        }
        let home = if files::is_elsewhere(&member) { member } else { paths.data_dir.clone() };
        Ok(Swap { paths: paths.clone(), home })
    }

    /// The data directory that is being built.
    pub(super) fn unfinished(&self) -> PathBuf {
        self.home.join(UNFINISHED)
    }

    /// Writes the plan, and returns its file. All new files get the owner of that file.
    pub(super) fn plan(&self) -> Result<PathBuf, Error> {
        let names = files::names(&self.home)?.into_iter();
        let numbers = names.filter_map(|name| name.strip_prefix(KEPT_PREFIX)?.parse().ok());
        let last = numbers.fold(0, u32::max);
        let kept = format!("{KEPT_PREFIX}{}", u64::from(last) + 1);
        let plan = Plan { kept, has_wal_dir: self.paths.wal_dir.is_some() };
        let path = self.unfinished().join(PLAN);
        files::write(&path, &serde_json::to_string(&plan).expect("a name and a flag are JSON"))?;
        Ok(path)
    }

    /// A log on another file system is copied, and a full disk must not stop that after the commit.
    fn check_room(&self) -> Result<(), Error> {
        let Some(wal_dir) = &self.paths.wal_dir else { return Ok(()) };
        let device = |path: &Path| fs::metadata(path).map(|it| it.dev()).map_err(Error::io(path));
        if device(wal_dir)? == device(&self.home)? {
            return Ok(());
        }
        let size = |path: PathBuf| fs::metadata(path).map_or(0, |it| it.len());
        let needed: u64 = files::names(wal_dir)?.iter().map(|name| size(wal_dir.join(name))).sum();
        let disk = etcd_storage::Disk::measure(&self.home)?;
        let reserve = size(self.paths.state().join(etcd_storage::RESERVE_FILE));
        if disk.free + reserve >= needed {
            return Ok(());
        }
        let reason = format!(
            "nothing was changed, since the earlier log needs {} MiB here: make room, or move the files of {} \
             away yourself",
            needed.div_ceil(1 << 20),
            wal_dir.display()
        );
        Err(Error::data(&self.home, reason))
    }

    pub(super) fn commit(&self) -> Result<(), Error> {
        self.check_room()?;
        let unfinished = self.unfinished();
        files::copy_owner(&unfinished.join(PLAN), &unfinished)?;
        files::sync_all(&unfinished)?;
        files::rename(&unfinished, &self.home.join(RECOVERY))
    }

    /// Finishes a committed swap, if there is one. Returns where the old data are, if there were any.
    pub(super) fn finish(&self) -> Result<Option<PathBuf>, Error> {
        let committed = self.home.join(RECOVERY);
        if !files::exists(&committed)? {
            return Ok(None);
        }
        let (first, second) = (committed.join(PLAN), committed.join(INSTALLING));
        let is_installing = files::exists(&second)?;
        let plan = self.read_plan(if is_installing { &second } else { &first })?;
        if !is_installing {
            self.set_aside(&plan.kept, &first)?;
            files::rename(&first, &second)?;
        }
        self.install(&committed.join("member"))?;
        if files::exists(&self.paths.state())? {
            // The new guard is a file, which cannot take the place of a mount point.
            guard::guard_snap(&self.paths.etcd_snap())?;
        }
        files::remove(&self.unfinished())?;
        files::rename(&committed, &self.unfinished())?;
        files::remove(&self.unfinished())?;
        let kept = self.home.join(&plan.kept);
        // These calls remove only empty directories.
        let _ = (fs::remove_dir(kept.join("member")), fs::remove_dir(&kept));
        Ok(kept.exists().then_some(kept))
    }

    fn read_plan(&self, path: &Path) -> Result<Plan, Error> {
        let plan = serde_json::from_slice(&fs::read(path).map_err(Error::io(path))?);
        let plan: Plan = plan.map_err(|error| Error::data(path, error.to_string()))?;
        if plan.has_wal_dir != self.paths.wal_dir.is_some() {
            let reason = "a recovery was interrupted: repeat it with the --wal-dir that it had";
            return Err(Error::data(&self.paths.data_dir, reason));
        }
        Ok(plan)
    }

    /// New directories get the owner of `model`.
    fn set_aside(&self, name: &str, model: &Path) -> Result<(), Error> {
        let DataPaths { wal_dir, .. } = &self.paths;
        let (member, kept) = (self.paths.member(), self.home.join(name).join("member"));
        if member.is_file() {
            // It is the guard of an interrupted restore.
            files::remove(&member)?;
        }
        for directory in [&member, files::parent(&kept), &kept] {
            files::create(directory)?;
            // An earlier run as root may have been killed before it set the owner.
            if files::names(directory)?.iter().all(|name| name == LOST_AND_FOUND) {
                files::copy_owner(model, directory)?;
            }
            files::sync(files::parent(directory))?;
        }
        files::remove(&member.join(JOIN))?;
        // The new data have this note too, and it is not worth a directory by itself.
        if files::names(&kept)?.is_empty() && !self.paths.state().exists() {
            files::remove(&member.join(ORIGIN))?;
        }
        // The new data need its space.
        files::remove(&self.paths.state().join(etcd_storage::RESERVE_FILE))?;
        for entry in files::names(&member)? {
            let from = member.join(&entry);
            // The log from `--wal-dir` will be kept under this name, so a log in `member` gets a
            // suffix.
            let is_unused = wal_dir.is_some() && LOGS.contains(&&*entry);
            let to = files::with_suffix(&kept.join(&entry), if is_unused { ".unused" } else { "" });
            let has_log = wal_dir.as_ref().is_some_and(|it| layout::contains(&from, it));
            if has_log
                || [LOST_AND_FOUND, RECOVERY].contains(&&*entry)
                || entry.starts_with(KEPT_PREFIX)
            {
                continue;
            } else if files::is_elsewhere(&from) {
                move_files(&from, &to, model)?;
            } else {
                files::rename(&from, &to)?;
            }
        }
        if let Some(wal_dir) = wal_dir {
            let log = if kept.join("snap").join(DATABASE).is_file() { "wal" } else { "log" };
            move_files(wal_dir, &kept.join(log), model)?;
        }
        files::sync(&member)
    }

    fn install(&self, new: &Path) -> Result<(), Error> {
        for entry in files::names(new)? {
            let wal_dir = self.paths.wal_dir.clone().filter(|_| LOGS.contains(&&*entry));
            move_to(
                &new.join(&entry),
                &wal_dir.unwrap_or_else(|| self.paths.member().join(&entry)),
            )?;
        }
        Ok(())
    }
}

/// Moves the files of a directory that must stay to `kept`, which gets the owner of `model`.
fn move_files(directory: &Path, kept: &Path, model: &Path) -> Result<(), Error> {
    for entry in files::names(directory)? {
        let path = directory.join(&entry);
        // In a mount point, the guard against etcd is a directory with the name of its database.
        if path.is_file() || entry == DATABASE {
            files::create_like(model, kept)?;
            move_to(&path, &kept.join(&entry))?;
            files::remove(&path)?;
        }
    }
    files::sync(directory)
}

/// Moves a file, or merges a directory into `to`. What is on another file system is copied.
fn move_to(from: &Path, to: &Path) -> Result<(), Error> {
    if !files::exists(to)? {
        match files::rename(from, to) {
            Err(Error::Io { source, .. }) if source.kind() == ErrorKind::CrossesDevices => {}
            renamed => return renamed,
        }
        match from.is_dir() {
            true => files::create_like(from, to)?,
            false => files::rename(&files::copy_partial(from, to)?, to)?,
        }
    }
    files::names(from)?.iter().try_for_each(|name| move_to(&from.join(name), &to.join(name)))
}
