//! The data directory, which holds the raft log and the state of one member.

use std::fs;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use etcd_membership::Member;
use etcd_migration::DataPaths;
use etcd_raft::{Applied, Identity, Membership, RaftMember};
use etcd_storage::{Log, LogOperation, LogOptions, Storage, StorageOptions};
use serde_json::value::RawValue;
use tokio::sync::oneshot;

use crate::{Error, file_permissions, peers_file};

/// The name of the raft log mark that stores the initial members. They are needed if the first
/// start was interrupted before the first entry was written.
const INITIAL_MEMBERS_MARK: &str = "founders";

/// The result of bootstrapping a member.
#[derive(Debug)]
pub(crate) struct Bootstrapped {
    pub(crate) identity: Identity,
    pub(crate) first_start: FirstStart,
}

/// How a member without data enters its cluster.
#[derive(Debug, Clone)]
pub(crate) enum FirstStart {
    /// The member is one of these initial members.
    Found(Membership),
    /// The member was added to a running cluster of these members.
    Join(Vec<Member>),
    /// The member is one of these members of a running cluster, and has lost its data.
    Rejoin(Vec<Member>),
}

impl FirstStart {
    pub(crate) fn into_initial_members(self) -> Option<Membership> {
        match self {
            FirstStart::Found(members) => Some(members),
            FirstStart::Join(_) | FirstStart::Rejoin(_) => None,
        }
    }
}

/// The open data directory of a member.
pub(crate) struct DataDirectory {
    pub(crate) log: Log,
    pub(crate) storage: Storage,
    /// `None` in a new directory.
    pub(crate) identity: Option<Identity>,
    /// The initial members of the cluster, if this member is one of them.
    pub(crate) initial_members: Option<Membership>,
}

/// The paths of the data directory, and whether writes are synced.
#[derive(Debug, Clone)]
pub(crate) struct DataLocation {
    pub(crate) storage: StorageOptions,
    pub(crate) paths: DataPaths,
    pub(crate) sync: bool,
}

impl DataLocation {
    pub(crate) fn of(
        member: &etcd_config::Member,
        flags: &etcd_config::UnsafeFlags,
        storage: StorageOptions,
    ) -> DataLocation {
        let paths =
            DataPaths { data_dir: member.data_dir.clone(), wal_dir: member.wal_dir.clone() };
        DataLocation { storage, paths, sync: !flags.unsafe_no_fsync }
    }
}

impl DataDirectory {
    /// Opens or creates the directory. The state is opened only for reads: the caller makes it writable once all
    /// of it was read without an error. Blocks on the disk.
    pub(crate) fn open(location: &DataLocation) -> Result<DataDirectory, Error> {
        let DataLocation { paths, sync, .. } = location;
        // Created one by one, so that an error names the configured directory.
        create(&paths.data_dir)?;
        create(&paths.member())?;
        ensure_not_damaged(&paths.member())?;
        let (log_path, state) = (paths.log(), paths.state());
        create(&log_path)?;
        let options = LogOptions { sync: *sync };
        let log = Log::open(&log_path, &options)?;
        let (identity, initial_members) = (Identity::load(&log)?, read_initial_members(&log)?);
        let storage = Storage::open_to_read(&state, location.storage.clone())?;
        let applied = storage.as_ref().map_or(Ok(Applied::default()), Applied::load)?.position;
        let checked = etcd_raft::check_state(&log, applied);
        checked.map_err(|error| etcd_storage::Error::Damaged {
            path: state.display().to_string(),
            reason: error.to_string(),
        })?;
        if identity.is_none() && applied.index > 0 {
            return Err(Error::Data(format!(
                "{} holds a member's state, but {} holds no raft log of a member: if --wal-dir was \
                 given before, give the same again; if the log is lost, remove this member from its \
                 cluster and add it again with an empty --data-dir",
                state.display(),
                log_path.display()
            )));
        }
        let storage = match storage {
            Some(storage) => storage,
            None => Storage::open(&state, location.storage.clone())?,
        };
        if identity.is_none() && *sync {
            sync_parents(&log_path)?;
            sync_parents(&state)?;
        }
        Ok(DataDirectory { log, storage, identity, initial_members })
    }

    /// Stores the identity of the member in a new directory.
    pub(crate) async fn set_identity(&mut self, bootstrapped: &Bootstrapped) -> Result<(), Error> {
        let Bootstrapped { identity, first_start } = bootstrapped;
        let mut marks = vec![identity.save()];
        match first_start {
            FirstStart::Found(members) => {
                let value = encode_initial_members(members);
                marks.push(LogOperation::Mark { name: INITIAL_MEMBERS_MARK, value });
            }
            FirstStart::Join(members) => marks.push(etcd_raft::mark_joining(members)),
            FirstStart::Rejoin(members) => marks.extend(etcd_raft::mark_rejoining(members)),
        }
        let (done, written) = oneshot::channel();
        let done = Box::new(move |result| {
            // The receiver is gone if the start was cancelled.
            let _ = done.send(result);
        });
        // Written together, so that a crash leaves all or none.
        self.log.submit(marks, Some(done));
        written.await.map_err(|_| Error::Data("the raft log closed".to_owned()))??;
        self.identity = Some(*identity);
        self.initial_members = first_start.clone().into_initial_members();
        Ok(())
    }
}

/// The file that marks the data as damaged.
const DAMAGE_MARKER: &str = "damaged";
/// The directory in `--wal-dir` to which a damaged log is moved.
const DAMAGED_LOG: &str = "log.damaged";

/// Marks the data in `member` as damaged, so that the next start does not use them, even if it does not read
/// the damaged part.
pub fn mark_damaged(member: &Path, reason: &str) -> Result<(), Error> {
    let path = member.join(DAMAGE_MARKER);
    let written = fs::write(&path, reason);
    written.map_err(|error| Error::Data(format!("cannot write {}: {error}", path.display())))?;
    sync_parents(&path)
}

/// Lets a member that has no peers left use what it can read.
pub(crate) fn unmark_damaged(member: &Path) {
    // If the file stays, the start is refused with its name.
    let _ = fs::remove_file(member.join(DAMAGE_MARKER));
}

/// Refuses data that were marked as damaged.
fn ensure_not_damaged(member: &Path) -> Result<(), Error> {
    match fs::read_to_string(member.join(DAMAGE_MARKER)) {
        Ok(reason) => Err(etcd_storage::Error::Damaged {
            path: member.display().to_string(),
            reason: format!(
                "detected in an earlier run, and noted in its file `{DAMAGE_MARKER}`: {}",
                reason.trim_end()
            ),
        }
        .into()),
        Err(_) => Ok(()),
    }
}

/// The directory to which damaged data are moved.
pub fn damaged_copy(paths: &DataPaths) -> PathBuf {
    paths.data_dir.join("member.damaged")
}

/// Whether damaged data were moved away.
pub(crate) fn has_damaged_copy(paths: &DataPaths) -> bool {
    damaged_copy(paths).exists()
}

/// Fails if damaged data were moved away before. Repeated damage needs an operator to check the disk.
pub(crate) fn ensure_no_damaged_copy(paths: &DataPaths) -> Result<(), Error> {
    match has_damaged_copy(paths) {
        true => Err(Error::Data(format!(
            "{} holds data that were found damaged before: check the disk, and move them away",
            damaged_copy(paths).display()
        ))),
        false => Ok(()),
    }
}

/// Moves the raft log and the state away, so that the member can rejoin with an empty directory. Returns the
/// new path.
pub(crate) fn move_damaged_data(paths: &DataPaths) -> Result<PathBuf, Error> {
    let kept = damaged_copy(paths);
    let moved = |from: &Path, to: &Path| {
        fs::rename(from, to).map_err(|error| {
            Error::Data(format!("cannot move {} to {}: {error}", from.display(), to.display()))
        })
    };
    if let Some(log) = &paths.wal_dir {
        // Mark the data first. If a crash interrupts the move, the next start must finish it
        // instead of using the partial log.
        if !paths.member().join(DAMAGE_MARKER).exists() {
            mark_damaged(&paths.member(), "the raft log is being moved away")?;
        }
        // The directory itself may be a mount point.
        let kept = log.join(DAMAGED_LOG);
        create(&kept)?;
        let files = fs::read_dir(log).and_then(Iterator::collect::<Result<Vec<_>, _>>);
        let files = files
            .map_err(|error| Error::Data(format!("cannot list {}: {error}", log.display())))?;
        for file in files.iter().filter(|file| file.path().is_file()) {
            let to = kept.join(file.file_name());
            moved(&file.path(), &to)?;
            sync_parents(&to)?;
        }
    }
    // Remove the reserve file, if there is one, because the new data need its space.
    let _ = fs::remove_file(paths.state().join(etcd_storage::RESERVE_FILE));
    moved(&paths.member(), &kept)?;
    sync_parents(&kept)?;
    Ok(kept)
}

/// The members that damaged data name. The data may have been moved away.
pub(crate) fn stored_members(location: &DataLocation) -> Vec<Member> {
    let DataLocation { paths, storage, .. } = location;
    let mut members = peers_file::read(&paths.member());
    // Old directories have no list of peers.
    if members.is_empty()
        && let Ok(Some(state)) = Storage::open_to_read(&paths.state(), storage.clone())
        && let Ok(applied) = Applied::load(&state)
    {
        let stored = applied.membership.members.into_iter();
        members.extend(stored.map(|(id, member)| Member::unstarted(id, member.peer_urls)));
    }
    members.extend(peers_file::read(&damaged_copy(paths)));
    members
}

/// Encodes the initial members as a JSON list of their records.
fn encode_initial_members(initial_members: &Membership) -> Bytes {
    let records = initial_members.members.iter().map(|(id, member)| {
        let mut record = Member::unstarted(*id, member.peer_urls.clone());
        record.is_learner = member.is_learner;
        record.encode()
    });
    let records: Vec<Vec<u8>> = records.collect();
    Bytes::from([b"[", &records.join(&b","[..])[..], b"]"].concat())
}

fn read_initial_members(log: &Log) -> Result<Option<Membership>, Error> {
    let Some(bytes) = log.mark(INITIAL_MEMBERS_MARK) else { return Ok(None) };
    let damaged = || Error::Data(format!("{}: unreadable initial members", log.path().display()));
    let records: Vec<&RawValue> = serde_json::from_slice(&bytes).map_err(|_| damaged())?;
    let members = records.into_iter().map(|record| {
        let member = Member::decode(record.get().as_bytes()).map_err(|_| damaged())?;
        let Member { id, peer_urls, is_learner, .. } = member;
        Ok((id, RaftMember { peer_urls, is_learner, ..RaftMember::default() }))
    });
    let members = members.collect::<Result<_, Error>>()?;
    Ok(Some(Membership { members, ..Membership::default() }))
}

/// Creates a directory that only its owner can access, as etcd does.
fn create(path: &Path) -> Result<(), Error> {
    file_permissions::warn_if_not_private(path);
    let created = fs::DirBuilder::new().recursive(true).mode(0o700).create(path);
    created.map_err(|error| {
        let hint = match error.kind() {
            std::io::ErrorKind::PermissionDenied => ": let this user write there",
            _ => "",
        };
        Error::Data(format!("cannot use directory {}: {error}{hint}", path.display()))
    })
}

/// Syncs the entry of a new directory in its parent, and those of all parents. Otherwise a power failure could
/// remove the directory with everything that was synced in it.
fn sync_parents(directory: &Path) -> Result<(), Error> {
    for parent in directory.ancestors().skip(1) {
        // The parent of a relative path is the working directory.
        let parent = if parent.as_os_str().is_empty() { Path::new(".") } else { parent };
        // An unreadable directory was not created by this process, so it needs no sync.
        let Ok(handle) = fs::File::open(parent) else { break };
        match handle.sync_all() {
            // Some file systems do not support this, and do not need it.
            Err(error) if error.kind() != std::io::ErrorKind::InvalidInput => {
                return Err(Error::Data(format!("cannot sync {}: {error}", parent.display())));
            }
            _ => {}
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use etcd_membership::{ClusterId, MemberId};

    use super::*;

    fn open(data: &Path) -> DataDirectory {
        let paths = DataPaths { data_dir: data.to_owned(), wal_dir: None };
        let location = DataLocation { paths, sync: false, storage: StorageOptions::default() };
        DataDirectory::open(&location).expect("the data directory opens")
    }

    #[tokio::test]
    async fn identity_and_initial_members_are_stored_together() {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let mut data = open(directory.path());
        assert_eq!((data.identity, data.initial_members.clone()), (None, None));
        let identity = Identity { member: MemberId(7), cluster: ClusterId(8) };
        let member = |url: &str, is_learner| {
            let peer_urls = vec![url.to_owned(), format!("{url}/more")];
            RaftMember { peer_urls, is_learner, ..RaftMember::default() }
        };
        let members = [(7, member("http://a:1", false)), (9, member("http://b:1", true))];
        let members = members.map(|(id, member)| (MemberId(id), member)).into();
        let initial_members = Membership { members, ..Membership::default() };
        data.set_identity(&Bootstrapped {
            identity,
            first_start: FirstStart::Found(initial_members.clone()),
        })
        .await
        .expect("written");
        // The member stops here, before its log has an entry.
        drop(data);
        let data = open(directory.path());
        assert_eq!((data.identity, data.initial_members), (Some(identity), Some(initial_members)));
    }

    #[tokio::test]
    async fn a_member_that_has_joined_stores_no_initial_members() {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let mut data = open(directory.path());
        let identity = Identity { member: MemberId(7), cluster: ClusterId(8) };
        data.set_identity(&Bootstrapped { identity, first_start: FirstStart::Join(Vec::new()) })
            .await
            .expect("written");
        drop(data);
        let data = open(directory.path());
        assert_eq!((data.identity, data.initial_members), (Some(identity), None));
    }
}
