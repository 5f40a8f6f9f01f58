//! The copy of the source on disk.

use std::path::Path;
use std::time::Instant;

use etcd_migration::{Bootstrap, EtcdVersion};
use etcd_mvcc::{Mvcc, Replica};
use etcd_proto::etcdserverpb::{HashKvResponse, WatchResponse};
use etcd_storage::{Batch, Storage, StorageOptions};

use crate::Error;
use crate::auth::AuthState;
use crate::event_converter::EventConverter;
use crate::leases::Leases;

/// The directory name of the first generation of a storage.
const FIRST_GENERATION: &str = "00000001";

/// A state in this server's format: the snapshot, and the changes received since.
#[derive(Debug)]
pub(crate) struct LocalCopy {
    bootstrap: Bootstrap,
    converter: EventConverter,
    /// The number of changes added since the snapshot.
    pub(crate) changes: u64,
    /// The time of the last added change, or of the creation of the copy.
    pub(crate) last_change: Instant,
    pub(crate) auth: AuthState,
    pub(crate) leases: Leases,
    /// The value of `changes` at the last [`LocalCopy::prepare`].
    prepared_changes: u64,
}

impl LocalCopy {
    /// Creates `directory`, and builds the copy in it from a snapshot: for this etcd, or for this
    /// server with `None`.
    pub(crate) fn create(
        directory: &Path,
        snapshot: &Path,
        version: Option<EtcdVersion>,
    ) -> Result<LocalCopy, Error> {
        let mut bootstrap = Bootstrap::begin(directory, snapshot)?.for_etcd(version);
        std::fs::remove_file(snapshot).map_err(Error::io(snapshot))?;
        bootstrap.prepare()?;
        let converter = EventConverter::new(Replica::load(bootstrap.storage())?);
        let auth = AuthState::load(bootstrap.storage())?;
        let leases = Leases::load(bootstrap.storage())?;
        Ok(LocalCopy {
            bootstrap,
            converter,
            changes: 0,
            last_change: Instant::now(),
            auth,
            leases,
            prepared_changes: 0,
        })
    }

    /// The last revision whose changes have all arrived.
    pub(crate) fn revision(&self) -> i64 {
        self.converter.revision()
    }

    /// The start revision of the next watch.
    pub(crate) fn watch_revision(&self) -> i64 {
        self.converter.watch_revision()
    }

    pub(crate) fn compact_revision(&self) -> i64 {
        self.converter.compact_revision()
    }

    /// Writes the events of a watch response. Blocks on the disk.
    pub(crate) fn add(&mut self, response: &WatchResponse) -> Result<(), Error> {
        let mut batch = Batch::new();
        let added = self.converter.add(self.bootstrap.storage(), &mut batch, response)?;
        self.leases.observe(response);
        if added > 0 {
            self.changes += added;
            self.last_change = Instant::now();
        }
        self.commit(batch)
    }

    /// Records the compact revision of the source.
    pub(crate) fn compact(&mut self, revision: i64) -> Result<(), Error> {
        let mut batch = Batch::new();
        self.converter.compact(&mut batch, revision);
        self.commit(batch)
    }

    /// Prepares the files for the changes so far, so that the cut-over has less to do. Blocks on
    /// the disk.
    pub(crate) fn prepare(&mut self) -> Result<(), Error> {
        if std::mem::replace(&mut self.prepared_changes, self.changes) < self.changes {
            self.bootstrap.prepare()?;
        }
        Ok(())
    }

    fn commit(&self, batch: Batch) -> Result<(), Error> {
        if !batch.is_empty() {
            self.bootstrap.storage().commit(batch)?;
        }
        Ok(())
    }

    /// Compares the hash of the copy with the source's. Reads the entire copy, and needs memory for
    /// an index of all keys.
    pub(crate) fn verify(&mut self, source: &HashKvResponse, revision: i64) -> Result<(), Error> {
        self.compact(source.compact_revision)?;
        verify(self.bootstrap.storage(), source, revision)
    }

    /// Creates a checkpoint of hard links in `directory`, to verify the copy after the cut-over.
    pub(crate) fn checkpoint(&self, directory: &Path) -> Result<(), Error> {
        std::fs::create_dir(directory).map_err(Error::io(directory))?;
        Ok(self.bootstrap.storage().checkpoint(&directory.join(FIRST_GENERATION))?)
    }

    pub(crate) fn into_bootstrap(self) -> Bootstrap {
        self.bootstrap
    }
}

/// Compares the hash of a [`LocalCopy::checkpoint`] with the source's.
pub(crate) fn verify_checkpoint(
    directory: &Path,
    source: &HashKvResponse,
    revision: i64,
) -> Result<(), Error> {
    let storage = Storage::open(directory, StorageOptions::default())?;
    storage.skip_flush_at_drop();
    let mut batch = Batch::new();
    Replica::load(&storage)?.compact(&mut batch, source.compact_revision.min(revision));
    storage.commit(batch)?;
    verify(&storage, source, revision)
}

fn verify(storage: &Storage, source: &HashKvResponse, revision: i64) -> Result<(), Error> {
    let (mvcc, _writer) = Mvcc::open(storage.clone())?;
    let (expected, found) = (source.hash, mvcc.hash_kv(revision)?.hash);
    if found == expected { Ok(()) } else { Err(Error::HashMismatch { revision, expected, found }) }
}
