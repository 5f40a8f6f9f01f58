//! Reads an etcd database: a member's `db` file, one received from a leader, or a snapshot.

use std::collections::BTreeMap;
use std::fs::{self, File, TryLockError};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use bytes::Bytes;
use etcd_bolt::{BoltReader, Bucket, Content, Entry};
use etcd_proto::etcdserverpb::AlarmMember;
use etcd_storage::Table;
use prost::Message as _;

use crate::Error;

/// The keys in the bucket `meta` for the index and the term of the last applied entry.
pub(crate) const CONSISTENT_INDEX: &[u8] = b"consistent_index";
pub(crate) const TERM: &[u8] = b"term";
/// The key in the bucket `meta` for the storage version.
pub(crate) const STORAGE_VERSION: &[u8] = b"storageVersion";
/// The key of the cluster version in the bucket `cluster`.
pub(crate) const CLUSTER_VERSION: &[u8] = b"clusterVersion";

const LOCK_RETRY_INTERVAL: Duration = Duration::from_millis(50);

/// An open bbolt file. It holds the same kind of file lock as etcd until it is dropped.
#[derive(Debug)]
pub(crate) struct Database {
    path: PathBuf,
    reader: BoltReader,
    buckets: BTreeMap<Bytes, Bucket>,
}

/// The mode of a file lock.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Lock {
    Shared,
    Exclusive,
}

/// A key with its value.
type Pair = Result<(Bytes, Bytes), Error>;

impl Database {
    /// Opens a database with an exclusive lock, without waiting for it.
    ///
    /// # Errors
    /// `InUse`; `Io`; `Data` if the file is not a database or is truncated.
    pub(crate) fn open(path: &Path) -> Result<Database, Error> {
        Database::open_with_timeout(path, Lock::Exclusive, Some(Duration::ZERO))
    }

    /// Opens a database. Waits up to `lock_timeout` for a running member to release its lock, or
    /// forever with `None`.
    ///
    /// # Errors
    /// As [`Database::open`].
    pub(crate) fn open_with_timeout(
        path: &Path,
        lock: Lock,
        lock_timeout: Option<Duration>,
    ) -> Result<Database, Error> {
        let file = wait_for_lock(path, lock_timeout, || {
            // On a network file system, an exclusive lock needs a file that is open for writing.
            let mut options = File::options();
            let options = options.read(true).write(lock == Lock::Exclusive);
            let file = options.open(path).map_err(Error::io(path))?;
            let locked = match lock {
                Lock::Shared => file.try_lock_shared(),
                Lock::Exclusive => file.try_lock(),
            };
            match locked {
                // The previous holder of the lock may have replaced the file.
                Ok(()) => Ok(is_at(&file, path)?.then_some(file)),
                Err(TryLockError::WouldBlock) => Ok(None),
                // A backup may be on a file system without locks.
                Err(TryLockError::Error(_)) if lock == Lock::Shared => Ok(Some(file)),
                Err(TryLockError::Error(error)) => Err(Error::io(path)(error)),
            }
        })?;
        Database::of(path, file)
    }

    /// Opens a database without a lock.
    pub(crate) fn inspect(path: &Path) -> Result<Database, Error> {
        Database::of(path, File::open(path).map_err(Error::io(path))?)
    }

    /// Reads a file that is already open and needs no lock.
    ///
    /// # Errors
    /// `Io`; `Data` if the file is not a database or is truncated.
    pub(crate) fn of(path: &Path, file: File) -> Result<Database, Error> {
        let reader = BoltReader::of(file).map_err(Error::bolt(path))?;
        let mut buckets = BTreeMap::new();
        for entry in reader.entries(&reader.root()) {
            let entry = entry.map_err(Error::bolt(path))?;
            let Content::Bucket(bucket) = entry.content else {
                return Err(Error::data(path, "a key is outside any bucket"));
            };
            buckets.insert(entry.key, bucket);
        }
        Ok(Database { path: path.to_owned(), reader, buckets })
    }

    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    /// The bytes up to the end of the last page.
    pub(crate) fn byte_size(&self) -> u64 {
        self.reader.byte_size()
    }

    /// All buckets by name.
    pub(crate) fn buckets(&self) -> &BTreeMap<Bytes, Bucket> {
        &self.buckets
    }

    /// The keys and values of a bucket in the order of the keys.
    pub(crate) fn pairs<'d>(&'d self, bucket: &Bucket) -> impl Iterator<Item = Pair> + use<'d> {
        self.reader.entries(bucket).map(|entry| self.pair(entry))
    }

    /// The row of a table with the greatest key.
    pub(crate) fn last_row(&self, table: Table) -> Option<Pair> {
        let bucket = self.buckets.get(table.name().as_bytes())?;
        self.reader.last_entry(bucket).transpose().map(|entry| self.pair(entry))
    }

    fn pair(&self, entry: Result<Entry, etcd_bolt::Error>) -> Pair {
        let entry = entry.map_err(Error::bolt(&self.path))?;
        match entry.content {
            Content::Value(value) => Ok((entry.key, value)),
            Content::Bucket(_) => Err(Error::data(&self.path, "unexpected nested bucket")),
        }
    }

    /// The rows of a table in key order. A missing bucket counts as empty: etcd may have been
    /// killed before it created the bucket.
    pub(crate) fn rows(&self, table: Table) -> impl Iterator<Item = Pair> + '_ {
        let bucket = self.buckets.get(table.name().as_bytes());
        bucket.into_iter().flat_map(|bucket| self.pairs(bucket))
    }

    /// Looks up a key by a linear scan, so the table should be small.
    pub(crate) fn get(&self, table: Table, key: &[u8]) -> Result<Option<Bytes>, Error> {
        for row in self.rows(table) {
            let (found, value) = row?;
            if found == key {
                return Ok(Some(value));
            }
        }
        Ok(None)
    }

    /// The index of the last applied entry; 0 if no entry was applied.
    pub(crate) fn consistent_index(&self) -> Result<u64, Error> {
        Ok(self.number(CONSISTENT_INDEX)?.unwrap_or_default())
    }

    /// The term of the last applied entry, which etcd stores since 3.5.
    pub(crate) fn term(&self) -> Result<Option<u64>, Error> {
        self.number(TERM)
    }

    /// The storage version, such as "3.7.0", which etcd stores since 3.6.
    pub(crate) fn storage_version(&self) -> Result<Option<String>, Error> {
        let version = self.get(Table::Meta, STORAGE_VERSION)?;
        Ok(version.map(|version| String::from_utf8_lossy(&version).into_owned()))
    }

    pub(crate) fn cluster_version(&self) -> Result<Option<String>, Error> {
        let version = self.get(Table::Cluster, CLUSTER_VERSION)?;
        Ok(version.map(|version| String::from_utf8_lossy(&version).into_owned()))
    }

    pub(crate) fn alarms(&self) -> Result<Vec<AlarmMember>, Error> {
        let mut alarms = Vec::new();
        for row in self.rows(Table::Alarm) {
            alarms.extend(AlarmMember::decode(row?.0).ok());
        }
        Ok(alarms)
    }

    /// Whether nothing was applied to it, as when etcd is killed before it creates its WAL.
    pub(crate) fn is_unused_file(path: &Path) -> Result<bool, Error> {
        // etcd can be killed before it writes the first page.
        if fs::metadata(path).map_err(Error::io(path))?.len() == 0 {
            return Ok(true);
        }
        let database = Database::open(path)?;
        Ok(database.consistent_index()? == 0 && database.rows(Table::Key).next().is_none())
    }

    fn number(&self, key: &[u8]) -> Result<Option<u64>, Error> {
        let Some(bytes) = self.get(Table::Meta, key)? else { return Ok(None) };
        let number = (*bytes).try_into().map(u64::from_be_bytes);
        let name = key.escape_ascii();
        number.map(Some).map_err(|_| Error::data(&self.path, format!("{name} is not a number")))
    }
}

/// Whether an open file is still the one that a path names.
fn is_at(file: &File, path: &Path) -> Result<bool, Error> {
    let id = |metadata: fs::Metadata| (metadata.dev(), metadata.ino());
    let opened = file.metadata().map_err(Error::io(path))?;
    Ok(id(opened) == id(fs::metadata(path).map_err(Error::io(path))?))
}

/// Retries `attempt` while it returns `None` because `path` is locked. Without a `timeout`, it
/// retries forever.
///
/// # Errors
/// `InUse` after the timeout, and the errors of `attempt`.
pub(crate) fn wait_for_lock<T>(
    path: &Path,
    timeout: Option<Duration>,
    mut attempt: impl FnMut() -> Result<Option<T>, Error>,
) -> Result<T, Error> {
    let started = Instant::now();
    loop {
        if let Some(opened) = attempt()? {
            return Ok(opened);
        }
        if timeout.is_some_and(|timeout| started.elapsed() >= timeout) {
            return Err(Error::InUse { path: path.to_owned() });
        }
        std::thread::sleep(LOCK_RETRY_INTERVAL);
    }
}
