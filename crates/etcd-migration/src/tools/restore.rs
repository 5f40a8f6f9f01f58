//! Restores a snapshot to the data directory of a member of a new cluster, as etcd does.
//!
//! Keys, leases and users are the snapshot's. The members are new, and so is their log.

use std::fs::{self, OpenOptions};
use std::io::ErrorKind;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use etcd_membership::{ClusterId, MemberId, Members};
use etcd_proto::leasepb::Lease;
use etcd_proto::raftpb::{ConfChange, ConfChangeType, ConfState, Entry, EntryType, HardState};
use etcd_proto::walpb::Snapshot;
use etcd_recovery::DataCopy;
use etcd_storage::Table;
use etcd_wal::{Metadata, SnapshotFile, Wal, WalWriter};
use prost::Message as _;

use crate::bump::LeaseIds;
use crate::database::{CONSISTENT_INDEX, Database, Lock, TERM};
use crate::directory::guard::UNFINISHED;
use crate::directory::member_lock::MemberLock;
use crate::export::etcd_member::write_database;
use crate::export::snapshot_file::save_snapshot;
use crate::export::v2_members;
use crate::export::working_copy::WorkingCopy;
use crate::files::{self, parent};
use crate::tools::history::{
    INITIAL_REVISION, SCHEDULED_COMPACTION, compact_revision, encode_revision, last_change,
};
use crate::tools::provenance;
use crate::tools::restore_target::RestoreTarget;
use crate::tools::rewrite::{Edits, Rewrite};
use crate::{DataPaths, Error, EtcdDirectory};

/// The term of a new cluster's first entries.
const FIRST_TERM: u64 = 1;

/// The member for which a snapshot is restored.
#[derive(Debug, Clone)]
pub struct NewMember {
    /// The member's id.
    pub id: MemberId,
    /// The id of its cluster.
    pub cluster: ClusterId,
    /// All members of the cluster. They are all voters.
    pub members: Members,
}

/// A snapshot that was opened to be restored.
#[derive(Debug)]
pub struct SnapshotRestore {
    database: Database,
    edits: Edits,
    /// The `member` directory that the data are from. Its owner gets the new files.
    source: Option<PathBuf>,
}

impl SnapshotRestore {
    /// Opens a snapshot without checking its digest. The file may also be the database of a member,
    /// which must not change while it is read. Waits up to `lock_timeout` for a running member to
    /// release its lock, or forever with `None`.
    ///
    /// # Errors
    /// The file is unreadable, not a snapshot, or still locked.
    pub fn open(snapshot: &Path, lock_timeout: Option<Duration>) -> Result<SnapshotRestore, Error> {
        let database = Database::open_with_timeout(snapshot, Lock::Shared, lock_timeout)?;
        Ok(SnapshotRestore { database, edits: Edits::default(), source: None })
    }

    /// Opens the data directory of a stopped member of either server, with the effects of its whole log.
    /// Temporary files go to the disk of `target`.
    ///
    /// # Errors
    /// The data are missing, damaged or still locked.
    pub fn open_directory(
        paths: &DataPaths,
        target: &Path,
        lock_timeout: Option<Duration>,
    ) -> Result<SnapshotRestore, Error> {
        let scratch = target.ancestors().find(|it| it.is_dir()).unwrap_or(Path::new("."));
        let copy = applied_copy(paths, scratch, lock_timeout)?;
        let file = tempfile::tempfile_in(scratch).map_err(Error::io(scratch))?;
        write_database(&copy.views, &file, scratch)?;
        let database = Database::of(&paths.data_dir, file)?;
        Ok(SnapshotRestore { database, edits: Edits::default(), source: Some(paths.member()) })
    }

    /// Saves what [`SnapshotRestore::open_directory`] would restore as the snapshot file `target`.
    ///
    /// # Errors
    /// The data are missing, damaged or still locked, or the disk of `target` has no room for twice their size.
    pub fn save_directory(
        paths: &DataPaths,
        target: &Path,
        lock_timeout: Option<Duration>,
    ) -> Result<(), Error> {
        let target = std::path::absolute(target).map_err(Error::io(target))?;
        let scratch = tempfile::TempDir::with_prefix_in("snapshot.", parent(&target));
        let scratch = scratch.map_err(Error::io(&target))?;
        let copy = applied_copy(paths, scratch.path(), lock_timeout)?;
        save_snapshot(&copy.views, scratch.path(), &target)
    }

    /// Whether data can be written to a directory: it is missing, or holds at most what a
    /// failed or interrupted restore left.
    pub fn can_write_to(data_dir: &Path) -> bool {
        match fs::read_dir(data_dir) {
            Ok(mut entries) => {
                let is_guard =
                    |it: &fs::DirEntry| it.file_name() == "member" && it.path().is_file();
                entries.all(|entry| {
                    entry.is_ok_and(|it| it.file_name() == UNFINISHED || is_guard(&it))
                })
            }
            Err(error) => error.kind() == ErrorKind::NotFound,
        }
    }

    /// Creates a data directory that every server refuses until a restore to it has succeeded.
    ///
    /// # Errors
    /// The directory has a member, another process restores to it, or an I/O error occurs.
    pub fn reserve(data_dir: &Path) -> Result<(), Error> {
        RestoreTarget::lock(data_dir, None).map(drop)
    }

    /// Reads all keys, as [`SnapshotRestore::prepare`] would.
    ///
    /// # Errors
    /// The snapshot is corrupt.
    pub fn verify(&self) -> Result<(), Error> {
        self.database.rows(Table::Key).try_for_each(|row| row.map(drop))
    }

    /// What the snapshot has, and where it comes from.
    ///
    /// # Errors
    /// The pages that lead to its last revision are corrupt.
    pub fn describe(&self) -> Result<DataCopy, Error> {
        let revision = self.stored_revision()?.max(INITIAL_REVISION);
        Ok(provenance::of_snapshot(&self.database, revision))
    }

    /// The last revision that a row names; 0 if no key was ever changed.
    fn stored_revision(&self) -> Result<i64, Error> {
        let last = last_change(&self.database)?.map_or(0, |change| change.revision.0);
        // The last changes may have been deletions that a compaction removed.
        Ok(last.max(compact_revision(&self.database)?.unwrap_or_default()))
    }

    /// Gives the leases the ids that [`bump_state`](crate::bump_state) would, for a bump to `revision`. They are all
    /// held in memory.
    ///
    /// # Errors
    /// The snapshot is corrupt.
    pub fn replace_lease_ids(&mut self, revision: i64) -> Result<(), Error> {
        let ids = LeaseIds::after_bump_to(revision);
        self.edits.clear(Table::Lease);
        for row in self.database.rows(Table::Lease) {
            let damaged = |_| Error::data(self.database.path(), "a lease is damaged");
            let lease = ids.lease(Lease::decode(row?.1).map_err(damaged)?);
            self.edits.put(Table::Lease, &lease.id.to_be_bytes(), lease.encode_to_vec());
            self.edits.replace_leases_of_keys(ids);
        }
        Ok(())
    }

    /// Raises the last revision, so that clients that have seen later ones than the snapshot's
    /// never see one twice. Returns the new one, below which all counts as compacted.
    /// As in etcd's restore, the bump begins at 0 if no key was ever changed.
    ///
    /// # Errors
    /// The snapshot is corrupt, or the revision would overflow.
    pub fn bump_revision(&mut self, amount: u64) -> Result<i64, Error> {
        let from = self.stored_revision()?;
        let to = from.checked_add_unsigned(amount).ok_or_else(|| {
            let reason = format!("its revision {from} cannot be raised by {amount}");
            Error::data(self.database.path(), reason)
        })?;
        self.bump_to(to);
        Ok(to)
    }

    /// Makes `revision` the last one, below which all counts as compacted. It must be above all of the snapshot's changes.
    pub fn bump_to(&mut self, revision: i64) {
        self.edits.put(Table::Key, &encode_revision(revision), Vec::new());
        self.edits.put(Table::Meta, SCHEDULED_COMPACTION, encode_revision(revision));
    }

    /// Writes the data of `member`. No server can start on them before [`PreparedRestore::commit`].
    ///
    /// # Errors
    /// The snapshot is corrupt, or an I/O error occurs. Partial output is removed, and the directory
    /// stays [reserved](SnapshotRestore::reserve).
    pub fn prepare(
        mut self,
        paths: &DataPaths,
        member: &NewMember,
    ) -> Result<PreparedRestore, Error> {
        let SnapshotRestore { edits, .. } = &mut self;
        edits.clear(Table::Members);
        edits.clear(Table::MembersRemoved);
        for member in member.members.iter() {
            edits.put(Table::Members, &member.key(), member.encode());
        }
        let index = member.members.len() as u64;
        edits.put(Table::Meta, CONSISTENT_INDEX, index.to_be_bytes().to_vec());
        edits.put(Table::Meta, TERM, FIRST_TERM.to_be_bytes().to_vec());
        let rewrite = Rewrite::new(self.database, self.edits);

        let target = RestoreTarget::lock(&paths.data_dir, self.source)?;
        let snap = target.unfinished().join("snap");
        files::create(&snap)?;
        let database = snap.join("db");
        let mut options = OpenOptions::new();
        let file = options.write(true).create_new(true).mode(0o600).open(&database);
        rewrite.write(&database, file.map_err(Error::io(&database))?)?;
        Ok(PreparedRestore { target, wal_dir: paths.etcd_wal(), member: member.clone() })
    }
}

/// A restore whose database is written. Dropping it removes the database.
#[derive(Debug)]
pub struct PreparedRestore {
    target: RestoreTarget,
    wal_dir: PathBuf,
    member: NewMember,
}

impl PreparedRestore {
    /// Writes the log, and makes the `member` directory appear.
    ///
    /// # Errors
    /// An I/O error occurs. The database is removed.
    pub fn commit(mut self) -> Result<(), Error> {
        let wal = self.target.prepare_wal_dir(&self.wal_dir)?;
        write_log(&wal, &self.target.unfinished().join("snap"), &self.member)?;
        self.target.commit(&wal)
    }
}

/// A copy in `scratch` of a stopped member of either server, with the effects of its whole log.
fn applied_copy(
    paths: &DataPaths,
    scratch: &Path,
    lock_timeout: Option<Duration>,
) -> Result<WorkingCopy, Error> {
    let mut copy = if !paths.log_files()?.is_empty() {
        WorkingCopy::of(paths, &MemberLock::take(paths, lock_timeout)?, scratch)?
    } else if Wal::exists(&paths.etcd_wal())? {
        let database =
            Database::open_with_timeout(&paths.etcd_database(), Lock::Shared, lock_timeout)?;
        let wal = Wal::open(&paths.etcd_wal())?;
        WorkingCopy::of_etcd(&EtcdDirectory::read(paths, usize::MAX, database, wal)?, scratch)?
    } else {
        let reason = "it is neither a snapshot nor a data directory with a log: if the member had a \
                          --wal-dir, link that as member/log, or for etcd as member/wal";
        return Err(Error::data(&paths.data_dir, reason));
    };
    copy.apply_all()?;
    let history = etcd_raft::history_id(&copy.log)?;
    provenance::record_ids(&copy.views.storage, copy.identity.cluster, history)?;
    Ok(copy)
}

/// Writes the WAL and the snapshot file of a new cluster. Its only entries add the members.
fn write_log(wal: &Path, snap: &Path, member: &NewMember) -> Result<(), Error> {
    let NewMember { id, cluster, members } = member;
    let mut writer = WalWriter::create(wal, Metadata { node_id: id.0, cluster_id: cluster.0 })?;
    writer.snapshot(&Snapshot { index: 0, term: 0, conf_state: None })?;
    for (index, member) in (1..).zip(members.iter()) {
        let change = ConfChange {
            id: 0,
            r#type: ConfChangeType::ConfChangeAddNode.into(),
            node_id: member.id.0,
            context: Some(member.encode().into()),
        };
        writer.entry(&Entry {
            r#type: EntryType::EntryConfChange.into(),
            term: FIRST_TERM,
            index,
            data: change.encode_to_vec().into(),
        })?;
    }
    let voters: Vec<u64> = members.iter().map(|member| member.id.0).collect();
    let (vote, commit) = (voters.first().copied().unwrap_or_default(), voters.len() as u64);
    writer.hard_state(&HardState { term: FIRST_TERM, vote, commit })?;
    let conf_state = ConfState { voters, ..ConfState::default() };
    let file = SnapshotFile {
        index: commit,
        term: FIRST_TERM,
        conf_state: conf_state.clone(),
        data: v2_members::encode(members, None).into(),
    };
    file.write(snap)?;
    let conf_state = Some(conf_state);
    writer.snapshot(&Snapshot { index: commit, term: FIRST_TERM, conf_state })?;
    Ok(writer.finish()?)
}
