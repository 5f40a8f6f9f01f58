//! Bootstraps a cluster of this server from the data of another cluster.

mod growing_database;

use std::fs;
use std::path::{Path, PathBuf};

use etcd_apply::Applier;
use etcd_membership::{ClusterId, MemberId, Members};
use etcd_proto::leasepb::Lease;
use etcd_raft::{Applied, HardState, Identity, LogImport, Position};
use etcd_storage::{Batch, Log, LogOptions, Storage, StorageOptions, Table};
use prost::Message as _;

use crate::bootstrap::growing_database::GrowingDatabase;
use crate::database::{CLUSTER_VERSION, Database};
use crate::directory::guard::{self, UNFINISHED};
use crate::export::etcd_member::{EtcdMember, adapt_state};
use crate::export::snapshot_file::save_snapshot;
use crate::files::{self, PARTIAL_SUFFIX, create, sync};
use crate::import::cluster::Cluster;
use crate::import::state::{self, FIRST_GENERATION};
use crate::{Error, EtcdVersion};

/// The subdirectories of `member`.
const STATE: &str = "state";
const LOG: &str = "log";
/// The term of a new cluster's first entries.
const FIRST_TERM: u64 = 1;

/// The data for a new cluster: a snapshot of another cluster, to which the caller can add later
/// changes.
#[derive(Debug)]
pub struct Bootstrap {
    /// Becomes the directory `member` of a data directory.
    directory: PathBuf,
    storage: Storage,
    /// The cluster version of the snapshot.
    origin: Option<String>,
    wal_dir: Option<PathBuf>,
    etcd_version: Option<EtcdVersion>,
    /// The database for etcd, once it is begun.
    database: Option<GrowingDatabase>,
}

/// A member of a new cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LocalMember {
    /// The member's id.
    pub id: MemberId,
    /// The member's data directory, which must be on the file system of the [`Bootstrap`].
    pub data_dir: PathBuf,
}

impl Bootstrap {
    /// Creates `directory`, and copies the keys, leases, users and roles of a snapshot into it. The
    /// digest of the snapshot is not checked.
    ///
    /// # Errors
    /// The snapshot is corrupt, or an I/O error occurs.
    pub fn begin(directory: &Path, snapshot: &Path) -> Result<Bootstrap, Error> {
        create(directory)?;
        let path = directory.join(STATE);
        let database = Database::open(snapshot)?;
        state::create(&path, &database, &Cluster::default(), &Applied::default())?;
        Bootstrap::open(directory, database.cluster_version()?)
    }

    /// Replaces `directory` by one with an empty state, which the caller fills.
    ///
    /// # Errors
    /// An I/O error occurs.
    pub fn empty(directory: &Path) -> Result<Bootstrap, Error> {
        files::remove(directory)?;
        create(directory)?;
        Bootstrap::open(directory, None)
    }

    fn open(directory: &Path, origin: Option<String>) -> Result<Bootstrap, Error> {
        let storage = Storage::open(&directory.join(STATE), StorageOptions::default())?;
        Ok(Bootstrap {
            directory: directory.to_owned(),
            storage,
            origin,
            wal_dir: None,
            etcd_version: None,
            database: None,
        })
    }

    /// Creates a data directory that every server refuses until [`Bootstrap::finish`] has filled it.
    ///
    /// # Errors
    /// It has a member's data, or an I/O error occurs.
    pub fn reserve(data_dir: &Path) -> Result<(), Error> {
        guard::reserve(data_dir)
    }

    /// Removes the log that an interrupted [`Bootstrap::finish`] has copied from `directory` to
    /// `wal_dir`. Does nothing if `wal_dir` has any other or changed file. The log's data directory
    /// must still be reserved.
    ///
    /// # Errors
    /// An I/O error occurs.
    pub fn take_log_back(directory: &Path, wal_dir: &Path) -> Result<(), Error> {
        let (original, mut names) = (directory.join(LOG), files::names(wal_dir)?);
        names.retain(|name| name != "lost+found");
        let is_copy = |name: &String| match name.strip_suffix(PARTIAL_SUFFIX) {
            Some(whole) => original.join(whole).is_file(),
            None => fs::read(original.join(name))
                .is_ok_and(|bytes| fs::read(wal_dir.join(name)).is_ok_and(|it| it == bytes)),
        };
        if !names.is_empty() && names.iter().all(is_copy) {
            names.iter().try_for_each(|name| files::remove(&wal_dir.join(name)))?;
            sync(wal_dir)?;
        }
        Ok(())
    }

    /// Puts the log of the only local member into a directory of its own, which must be empty.
    #[must_use]
    pub fn with_wal_dir(self, wal_dir: Option<PathBuf>) -> Bootstrap {
        Bootstrap { wal_dir, ..self }
    }

    /// Makes the data directories for this etcd, or for this server with `None`.
    #[must_use]
    pub fn for_etcd(self, etcd_version: Option<EtcdVersion>) -> Bootstrap {
        Bootstrap { etcd_version, ..self }
    }

    /// The state, for adding changes to it.
    pub fn storage(&self) -> &Storage {
        &self.storage
    }

    /// Does the work of [`Bootstrap::finish`] that grows with the revisions so far. Later changes of
    /// the state may only append revisions.
    ///
    /// # Errors
    /// An I/O error occurs.
    pub fn prepare(&mut self) -> Result<(), Error> {
        if self.etcd_version.is_none() {
            // The first start reads the index files in place of the values.
            etcd_mvcc::write_indexes(&self.storage)?;
            return Ok(self.storage.flush()?);
        }
        let database = self.take_database()?;
        self.database.insert(database).catch_up(&self.storage)
    }

    fn take_database(&mut self) -> Result<GrowingDatabase, Error> {
        self.database.take().map_or_else(|| GrowingDatabase::create(&self.directory.join("db")), Ok)
    }

    /// Writes the new snapshot file `target`, on the same file system, in place of data directories.
    ///
    /// # Errors
    /// It exists, or an I/O error occurs.
    pub fn finish_snapshot(
        self,
        members: &Members,
        leases: &[Lease],
        target: &Path,
    ) -> Result<(), Error> {
        let position = Position { term: FIRST_TERM, index: members.len() as u64 };
        let mut batch = initial_batch(position, members, leases);
        // The storage version of the file follows from it.
        if let Some(version) = self.storage.get(Table::Cluster, CLUSTER_VERSION)? {
            batch.put(Table::Cluster, CLUSTER_VERSION, &version);
        }
        self.storage.commit(batch)?;
        let (_, views) = Applier::open(self.storage).map_err(Error::state(target))?;
        save_snapshot(&views, &self.directory, target)
    }

    /// Writes the data directories of `local_members`, which must be empty or missing. `leases`
    /// replace those of the snapshot. The alarms and the version records of the other cluster are
    /// dropped.
    ///
    /// # Errors
    /// An I/O error occurs. Data directories that are already complete remain.
    pub fn finish(
        mut self,
        cluster: ClusterId,
        members: &Members,
        leases: &[Lease],
        local_members: &[LocalMember],
    ) -> Result<(), Error> {
        let position = Position { term: FIRST_TERM, index: members.len() as u64 };
        self.storage.commit(initial_batch(position, members, leases))?;
        let mut hard_state = HardState { term: FIRST_TERM, vote: MemberId(0), commit: position };
        let mut database = None;
        if self.etcd_version.is_some() {
            // This server skips the terms of the other cluster by itself.
            let now = std::time::UNIX_EPOCH.elapsed().map_or(0, |it| it.as_micros() as i64);
            hard_state.term = etcd_raft::first_term(now).max(FIRST_TERM);
            adapt_state(&self.storage, self.etcd_version)?;
            database = Some(self.take_database()?.finish(&self.storage)?);
        }
        let Bootstrap { directory, storage, origin, wal_dir, etcd_version: version, .. } = self;
        for (number, LocalMember { id, data_dir }) in (1..).zip(local_members) {
            let (identity, member) = (Identity { member: *id, cluster }, data_dir.join(UNFINISHED));
            files::remove(&member)?;
            if let Some(database) = &database {
                let (members, applied, entries) = (members.clone(), position, Vec::new());
                let cluster_version = None;
                EtcdMember {
                    identity,
                    members,
                    applied,
                    hard_state,
                    entries,
                    version,
                    cluster_version,
                }
                .write_log(&member)?;
                let to = member.join("snap").join("db");
                let is_last = number == local_members.len();
                let moved = if is_last {
                    fs::rename(database, &to)
                } else {
                    fs::copy(database, &to).map(drop)
                };
                moved.map_err(Error::io(&to))?;
                files::sync_all(&member)?;
            } else {
                write_member(&member, &storage, identity, hard_state)?;
                EtcdVersion::note_origin(&member, origin.as_deref())?;
            }
            files::copy_owner(data_dir, &member)?;
            if let Some(wal_dir) = &wal_dir {
                let log = member.join(if database.is_some() { "wal" } else { LOG });
                move_log(&log, &directory.join(LOG), wal_dir)?;
            }
        }
        // The members share files with the storage, so it is closed before one of them can start.
        drop(storage);
        for LocalMember { data_dir, .. } in local_members {
            guard::replace(&data_dir.join("member"), &data_dir.join(UNFINISHED))?;
        }
        // The members are complete, and no server reads what may be left.
        let _ = files::remove(&directory);
        Ok(())
    }
}

/// Builds the batch that sets the members, leases and applied position of the new cluster.
fn initial_batch(position: Position, members: &Members, leases: &[Lease]) -> Batch {
    let mut batch = Batch::new();
    for table in [Table::Alarm, Table::Lease] {
        batch.delete_range(table, &[]..&[]);
    }
    // Of the other cluster's own records, only the keyspaces, the limits and the rules of tenants stay.
    batch.delete_range(Table::Cluster, &[]..etcd_proto::KEYSPACE_ROWS);
    let mut start = etcd_auth::KEYSPACE_ROWS_END.to_vec();
    for kept in [etcd_apply::LIMITS_KEY, etcd_apply::RULES_KEY] {
        batch.delete_range(Table::Cluster, &start[..]..kept);
        start = [kept, b"\0"].concat();
    }
    batch.delete_range(Table::Cluster, &start[..]..&[]);
    for lease in leases {
        batch.put(Table::Lease, &lease.id.to_be_bytes(), &lease.encode_to_vec());
    }
    for member in members.iter() {
        batch.put(Table::Members, &member.key(), &member.encode());
    }
    let cluster = Cluster { members: members.clone(), ..Cluster::default() };
    let mut applied = Applied::default();
    applied.position = position;
    applied.membership = cluster.membership(position);
    applied.save(&mut batch);
    batch
}

/// Creates a state, and a log that starts after it.
fn write_member(
    member: &Path,
    storage: &Storage,
    identity: Identity,
    hard_state: HardState,
) -> Result<(), Error> {
    create(&member.join(STATE))?;
    storage.checkpoint(&member.join(STATE).join(FIRST_GENERATION))?;
    let log = Log::open(&member.join(LOG), &LogOptions::default())?;
    LogImport::begin(&log, identity, hard_state.commit)?.finish(hard_state)?;
    drop(log);
    [LOG, STATE].iter().try_for_each(|name| sync(&member.join(name)))?;
    guard::guard_snap(&member.join("snap"))
}

/// Copies a log to `wal_dir`, and keeps it as `original` for [`Bootstrap::take_log_back`].
fn move_log(log: &Path, original: &Path, wal_dir: &Path) -> Result<(), Error> {
    files::create_like(log, wal_dir)?;
    files::names(log)?.iter().try_for_each(|name| files::ensure_absent(&wal_dir.join(name)))?;
    files::rename(log, original)?;
    files::copy_missing(original, wal_dir)
}
