//! Replaces the data of a stopped member in place, and keeps the old ones.
//!
//! The new data are built in `recovery.tmp`. Renaming that is the commit point: from then on the server refuses the
//! directory, and the next recovery first finishes this one. Only files and plain directories are moved, so mount
//! points and links stay where they are.

pub(crate) mod join;
mod layout;
mod swap;

use std::fs::{self, File, TryLockError};
use std::os::unix::fs::{MetadataExt as _, chown};
use std::path::{Path, PathBuf};
use std::time::Duration;

use etcd_apply::{Applier, Authors};
use etcd_raft::{Applied, HardState, Identity};
use etcd_recovery::{Plan, Situation, Survivor, Task};
use etcd_storage::{Batch, Log, LogOptions, Storage, StorageOptions};

use self::swap::Swap;
use crate::database::wait_for_lock;
use crate::directory::guard;
use crate::directory::member_lock::MemberLock;
use crate::directory::staging;
use crate::export::working_copy;
use crate::tools::provenance;
use crate::{DataPaths, Error, EtcdDirectory, EtcdVersion, bump_state, files};

/// A replacement of a member's data. Dropping it before [`Recovery::finish`] leaves them unchanged.
#[derive(Debug)]
pub struct Recovery {
    paths: DataPaths,
    swap: Swap,
    /// The user and the group of the new files.
    owner: (u32, u32),
    lock_timeout: Option<Duration>,
    kept: Vec<PathBuf>,
    /// Keeps other recoveries out.
    _lock: File,
}

impl Recovery {
    /// Waits up to `lock_timeout` for the member to stop, or forever with `None`, and finishes an interrupted recovery.
    /// `owner` is the user and the group that run the member; by default those that own its data.
    ///
    /// # Errors
    /// The member runs, another recovery does, or an I/O error occurs.
    pub fn begin(
        paths: &DataPaths,
        owner: Option<(u32, u32)>,
        lock_timeout: Option<Duration>,
    ) -> Result<Recovery, Error> {
        let owner = owner.map_or_else(|| present_owner(paths), Ok)?;
        for directory in [&paths.data_dir].into_iter().chain(&paths.wal_dir) {
            create_for(owner, directory)?;
        }
        let lock = File::open(&paths.data_dir).map_err(Error::io(&paths.data_dir))?;
        // On a file system without locks, a concurrent recovery cannot be detected.
        if let Err(TryLockError::WouldBlock) = lock.try_lock() {
            return Err(Error::data(
                &paths.data_dir,
                "another command changes it: let that finish",
            ));
        }
        let swap = Swap::of(paths)?;
        let _stopped = Stopped::wait(paths, lock_timeout)?;
        let kept = Vec::from_iter(swap.finish()?);
        files::remove(&swap.unfinished())?;
        files::create(&swap.unfinished())?;
        Ok(Recovery { paths: paths.clone(), swap, owner, lock_timeout, kept, _lock: lock })
    }

    /// The empty directory in which the caller makes a data directory, with its log inside.
    pub fn new_data_dir(&self) -> PathBuf {
        self.swap.unfinished()
    }

    fn new_paths(&self) -> DataPaths {
        DataPaths { data_dir: self.new_data_dir(), wal_dir: None }
    }

    /// Prepares a member without data. It will join the cluster that answers at one of `peer_urls`, and never found one.
    ///
    /// # Errors
    /// An I/O error occurs.
    pub fn prepare_empty(&self, peer_urls: &[String]) -> Result<(), Error> {
        let member = self.new_paths().member();
        files::create(&member)?;
        join::write(&member, peer_urls)
    }

    /// Prepares a copy of the data without the other members, [bumped](bump_state) as the plan says. It prepares nothing
    /// if the member is alone already and no bump is given. It sets the task of `situation`. It blocks on the disk.
    ///
    /// # Errors
    /// The member has no data, they are damaged, the disk has no room for the copy, or the plan is a refusal.
    pub async fn prepare_new_cluster(&self, situation: &mut Situation) -> Result<Plan, Error> {
        let new = self.new_paths();
        self.copy_to(&new)?;
        let log = Log::open(&new.log(), &LogOptions::default())?;
        let storage = Storage::open(&new.state(), StorageOptions::default())?;
        let applied = Applied::load(&storage)?.position;
        etcd_raft::check_state(&log, applied)?;
        let identity = Identity::load(&log)?.ok_or_else(|| self.without_data())?;
        let HardState { term, commit, .. } = HardState::load(&log)?;
        let history = etcd_raft::history_id(&log)?;
        let has_all_writes = etcd_raft::was_in_each_quorum(&log, &storage, identity.member)?;
        let now = situation.now_micros;
        if situation.options.bump.is_some_and(|bump| bump > 0) {
            etcd_raft::force_new_history(&log, &storage, identity.member, now).await?;
        } else {
            etcd_raft::force_new_cluster_at(&log, &storage, identity.member, now).await?;
        }
        let survivor = match has_all_writes {
            _ if HardState::load(&log)?.term == term => Survivor::Alone,
            true => Survivor::InEachQuorum,
            false => Survivor::MayLackWrites,
        };
        let is_empty = etcd_raft::is_recovering(&log)? || commit.index.max(applied.index) == 0;
        if survivor == Survivor::Alone && is_empty {
            return Err(self.without_data());
        }

        let mut source = provenance::of_state(&storage, self.apply_all(&log, &storage)?)?;
        source.cluster = Some(identity.cluster);
        source.history = history;
        // The entry that removes the others belongs to the new history.
        source.index = source.index.map(|index| index.saturating_sub(1));
        situation.task = Task::Force(survivor);
        let plan = etcd_recovery::plan(source, situation)?;
        if plan.bump > 0 {
            bump_state(&storage, plan.revision())?;
            // Otherwise no time before the next write would mean a revision.
            let mut batch = Batch::new();
            Authors::date(plan.revision(), now, &mut batch);
            storage.commit(batch)?;
        }
        storage.flush()?;
        if plan.bump > 0 {
            etcd_raft::purge_applied(&log, &storage).await?;
        }
        drop((log, storage));
        match survivor {
            Survivor::Alone => files::remove(&new.member())?,
            _ => guard::guard_snap(&new.etcd_snap())?,
        }
        Ok(plan)
    }

    /// Applies the whole log of a forced member, and returns the revision.
    fn apply_all(&self, log: &Log, storage: &Storage) -> Result<i64, Error> {
        storage.internals().set_only_copy(true);
        let opened = Applier::open(storage.clone());
        let (mut applier, views) = opened.map_err(Error::state(&self.paths.data_dir))?;
        etcd_raft::replay(log, &mut applier)?;
        Ok(views.mvcc.revision())
    }

    /// Copies the state and the log, or converts those of an etcd.
    fn copy_to(&self, new: &DataPaths) -> Result<(), Error> {
        let paths = &self.paths;
        if let Some(etcd) = EtcdDirectory::find(paths, usize::MAX)? {
            [new.state(), new.log()].iter().try_for_each(|it| files::create(it))?;
            return etcd.convert(&new.state(), &new.log()).map(drop);
        }
        if !files::exists(&paths.state())? || paths.log_files()?.is_empty() {
            return Err(self.without_data());
        }
        let _lock = MemberLock::take(paths, self.lock_timeout)?;
        working_copy::copy_log(paths, &new.log())?;
        working_copy::copy(&paths.state(), &new.state())
    }

    fn without_data(&self) -> Error {
        let reason =
            "this member has no data, or no log: `etcdutl compare` says which copy to recover from";
        Error::data(&self.paths.data_dir, reason)
    }

    /// Puts the prepared data, if any, in the place of the member's. Returns the data directories that keep what was
    /// replaced, also by an interrupted recovery.
    ///
    /// # Errors
    /// The member was started meanwhile, or an I/O error occurs. The next recovery finishes what was begun.
    pub fn finish(mut self) -> Result<Vec<PathBuf>, Error> {
        if files::exists(&self.new_paths().member())? {
            let _stopped = Stopped::wait(&self.paths, Some(Duration::ZERO))?;
            EtcdVersion::pass_origin_on(&self.paths, &self.new_paths())?;
            give_to(self.owner, &self.swap.plan()?)?;
            self.swap.commit()?;
            self.kept.extend(self.swap.finish()?);
        }
        Ok(std::mem::take(&mut self.kept))
    }
}

impl Drop for Recovery {
    fn drop(&mut self) {
        // The next recovery removes what is left, too.
        let _ = files::remove(&self.swap.unfinished());
    }
}

/// The locks that a running member of either server would hold.
struct Stopped {
    _member: MemberLock,
    _files: Vec<File>,
}

impl Stopped {
    fn wait(paths: &DataPaths, timeout: Option<Duration>) -> Result<Stopped, Error> {
        let stopped = wait_for_lock(&paths.data_dir, timeout, || {
            // The database is not read, since it may be damaged.
            let database = File::open(paths.etcd_database()).ok();
            if database.iter().any(|it| matches!(it.try_lock(), Err(TryLockError::WouldBlock))) {
                return Ok(None);
            }
            Ok(MemberLock::try_take(paths)?.map(|member| (member, database)))
        });
        let (member, database) = stopped?;
        let files = database.into_iter().chain(staging::lock(&paths.member())?).collect();
        Ok(Stopped { _member: member, _files: files })
    }
}

/// The owner of the data, or else of the nearest directory above them.
fn present_owner(paths: &DataPaths) -> Result<(u32, u32), Error> {
    let member = std::path::absolute(paths.member()).map_err(Error::io(&paths.data_dir))?;
    let is_empty = files::names(&member)?.iter().all(|name| name == layout::LOST_AND_FOUND);
    let nearest = member.ancestors().skip(usize::from(is_empty)).find(|it| it.exists());
    let nearest = nearest.unwrap_or(&member);
    let found = fs::metadata(nearest).map_err(Error::io(nearest))?;
    Ok((found.uid(), found.gid()))
}

/// Creates a directory and its missing parents for `owner`. An existing empty directory, such as a
/// new disk, is given to `owner` too.
fn create_for(owner: (u32, u32), directory: &Path) -> Result<(), Error> {
    if !files::exists(directory)? {
        if !files::exists(files::parent(directory))? {
            create_for(owner, files::parent(directory))?;
        }
        files::create(directory)?;
        files::sync(files::parent(directory))?;
    }
    match files::names(directory)?.iter().all(|name| name == layout::LOST_AND_FOUND) {
        true => give_to(owner, directory),
        false => Ok(()),
    }
}

/// Changes the owner of `path` if this process runs as root. It never gives a file to root, because
/// a pod's volume may belong to root while the member runs as another user.
fn give_to((user, group): (u32, u32), path: &Path) -> Result<(), Error> {
    let found = fs::metadata(path).map_err(Error::io(path))?;
    if found.uid() == user || user == 0 || !rustix::process::geteuid().is_root() {
        return Ok(());
    }
    chown(path, Some(user), Some(group)).map_err(Error::io(path))
}
