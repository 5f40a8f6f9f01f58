//! Bootstraps a cluster of this server from the data of another cluster.

use std::path::{Path, PathBuf};

use etcd_apply::Applier;
use etcd_membership::{ClusterId, MemberId, Members};
use etcd_proto::leasepb::Lease;
use etcd_raft::{Applied, HardState, Identity, LogImport, Position};
use etcd_storage::{Batch, Log, LogOptions, Storage, StorageOptions, Table};
use prost::Message as _;

use crate::database::Database;
use crate::directory::guard::{self, UNFINISHED};
use crate::export::etcd_member::EtcdMember;
use crate::files::{self, create, sync};
use crate::import::cluster::Cluster;
use crate::import::state;
use crate::{Error, EtcdVersion};

/// The directory name of the first generation of a storage.
const FIRST_GENERATION: &str = "00000001";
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
        let storage = Storage::open(&path, StorageOptions::default())?;
        Ok(Bootstrap {
            directory: directory.to_owned(),
            storage,
            origin: database.cluster_version()?,
            wal_dir: None,
            etcd_version: None,
        })
    }

    /// Creates a data directory that every server refuses until [`Bootstrap::finish`] has filled it.
    ///
    /// # Errors
    /// It has a member's data, or an I/O error occurs.
    pub fn reserve(data_dir: &Path) -> Result<(), Error> {
        guard::reserve(data_dir)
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

    /// Writes the data directories of `local_members`, which must be empty or missing. `leases`
    /// replace those of the snapshot. The alarms and the version records of the other cluster are
    /// dropped.
    ///
    /// # Errors
    /// An I/O error occurs. Data directories that are already complete remain.
    pub fn finish(
        self,
        cluster: ClusterId,
        members: &Members,
        leases: &[Lease],
        local_members: &[LocalMember],
    ) -> Result<(), Error> {
        let Bootstrap { directory, storage, origin, wal_dir, etcd_version } = self;
        let position = Position { term: FIRST_TERM, index: members.len() as u64 };
        storage.commit(initial_batch(position, members, leases))?;
        let hard_state = HardState { term: FIRST_TERM, vote: MemberId(0), commit: position };
        let open = |_| Applier::open(storage.clone()).map_err(Error::state(&directory));
        let applier = etcd_version.map(open).transpose()?;
        for LocalMember { id, data_dir } in local_members {
            let (identity, member) = (Identity { member: *id, cluster }, data_dir.join(UNFINISHED));
            files::remove(&member)?;
            if let Some((_, views)) = &applier {
                EtcdMember { identity, views, hard_state, entries: &[], version: etcd_version }
                    .write(&member)?;
            } else {
                write_member(&member, &storage, identity, hard_state)?;
                EtcdVersion::note_origin(&member, origin.as_deref())?;
            }
            files::copy_owner(data_dir, &member)?;
            if let Some(wal_dir) = &wal_dir {
                move_log(&member.join(if applier.is_some() { "wal" } else { LOG }), wal_dir)?;
            }
        }
        // The members share files with the storage, so it is closed before one of them can start.
        drop((applier, storage));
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
    for table in [Table::Alarm, Table::Cluster, Table::Lease] {
        batch.delete_range(table, &[]..&[]);
    }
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

fn move_log(log: &Path, wal_dir: &Path) -> Result<(), Error> {
    if !files::exists(wal_dir)? {
        create(wal_dir)?;
        files::copy_owner(log, wal_dir)?;
        sync(files::parent(wal_dir))?;
    }
    files::names(log)?.iter().try_for_each(|name| files::ensure_absent(&wal_dir.join(name)))?;
    files::copy_missing(log, wal_dir)?;
    files::remove(log)
}
