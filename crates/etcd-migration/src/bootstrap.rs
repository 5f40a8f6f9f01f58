//! Bootstraps a cluster of this server from the data of another cluster.

use std::fs::{self, DirBuilder, File};
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};

use etcd_membership::{ClusterId, MemberId, Members};
use etcd_proto::leasepb::Lease;
use etcd_raft::{Applied, HardState, Identity, LogImport, Position};
use etcd_storage::{Batch, Log, LogOptions, Storage, StorageOptions, Table};
use prost::Message as _;

use crate::cluster::Cluster;
use crate::database::Database;
use crate::{DataPaths, Error, state};

/// The directory name of the first generation of a storage.
const FIRST_GENERATION: &str = "00000001";
/// The subdirectories of `member`.
const STATE: &str = "state";
const LOG: &str = "log";
/// The name of the `member` directory until it is complete.
const UNFINISHED: &str = "member.tmp";
/// The term of a new cluster's first entries.
const FIRST_TERM: u64 = 1;

/// The data for a new cluster: a snapshot of another cluster, to which the caller can add later
/// changes.
#[derive(Debug)]
pub struct Bootstrap {
    /// Becomes the directory `member` of a data directory.
    directory: PathBuf,
    storage: Storage,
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
        Ok(Bootstrap { directory: directory.to_owned(), storage })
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
        let Bootstrap { directory, storage } = self;
        let position = Position { term: FIRST_TERM, index: members.len() as u64 };
        storage.commit(initial_batch(position, members, leases))?;
        storage.flush()?;
        let Some((last, others)) = local_members.split_last() else { return Ok(()) };
        for local_member in others {
            let directory = local_member.data_dir.join(UNFINISHED);
            create(&directory.join(STATE))?;
            storage.checkpoint(&directory.join(STATE).join(FIRST_GENERATION))?;
            install(&directory, local_member, cluster, position)?;
        }
        // Closing the storage completes its pending writes.
        drop(storage);
        install(&directory, last, cluster, position)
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

/// Creates a log that starts after `position`, and moves state and log to the data directory.
fn install(
    directory: &Path,
    local_member: &LocalMember,
    cluster: ClusterId,
    position: Position,
) -> Result<(), Error> {
    let path = directory.join(LOG);
    create(&path)?;
    let log = Log::open(&path, &LogOptions::default())?;
    let identity = Identity { member: local_member.id, cluster };
    LogImport::begin(&log, identity, position)?.finish(HardState {
        term: FIRST_TERM,
        vote: MemberId(0),
        commit: position,
    })?;
    drop(log);
    for directory in [&path, &directory.join(STATE), directory] {
        sync(directory)?;
    }
    create(&local_member.data_dir)?;
    let paths = DataPaths { data_dir: local_member.data_dir.clone(), wal_dir: None };
    fs::rename(directory, paths.member()).map_err(Error::io(&paths.member()))?;
    sync(&local_member.data_dir)
}

fn create(directory: &Path) -> Result<(), Error> {
    let created = DirBuilder::new().recursive(true).mode(0o700).create(directory);
    created.map_err(Error::io(directory))
}

fn sync(directory: &Path) -> Result<(), Error> {
    File::open(directory).and_then(|directory| directory.sync_all()).map_err(Error::io(directory))
}
