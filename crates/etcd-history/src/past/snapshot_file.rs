//! Reads keys from a snapshot in etcd's format.

use std::fs::File;
use std::io::{BufReader, Read as _};
use std::path::Path;

use aws_lc_rs::digest::{Context, SHA256};
use bytes::Bytes;
use etcd_bolt::{BoltReader, Bucket, Content};
use etcd_cli::Failure;
use etcd_console::Result;
use etcd_console::terminal::progress_bar;
use etcd_proto::etcdserverpb::Keyspace;
use etcd_proto::mvccpb::KeyValue;
use etcd_proto::{KEYSPACE_ID_KEY, KEYSPACE_ROWS};
use prost::Message;

use crate::past::keys::Keys;
use crate::past::memory::Memory;
use crate::past::reader::{Values, detach};

/// The length of a put's key in the bucket `key`. That of a deletion has one more byte.
const REVISION_BYTES: usize = 17;
/// A database consists of whole sectors. `snapshot save` appends their SHA-256.
const SECTOR_BYTES: usize = 512;
const HASH_BYTES: usize = 32;

/// A file whose hash is checked.
pub(crate) struct SnapshotFile<'p> {
    path: &'p Path,
    reader: BoltReader,
}

/// A put or a deletion that the snapshot has.
pub(crate) struct Record {
    pub(crate) revision: i64,
    pub(crate) is_deletion: bool,
    /// It must be [detached](detach) to be kept.
    pub(crate) kv: KeyValue,
    /// Its length in the file.
    pub(crate) bytes: usize,
    /// The snapshot's compact revision; zero if it has none.
    pub(crate) compact_revision: i64,
}

/// The snapshot's revision, and those of `keys` that are live at it.
pub(crate) fn read(path: &Path, keys: &Keys, memory: Memory) -> Result<(i64, Values)> {
    SnapshotFile::open(path)?.read("", keys, memory)
}

impl SnapshotFile<'_> {
    pub(crate) fn open(path: &Path) -> Result<SnapshotFile<'_>> {
        let file = File::open(path).map_err(|error| Failure::io("open", path, &error))?;
        check_hash(&file).map_err(|failure| damaged(path, failure))?;
        let reader = BoltReader::of(file).map_err(|error| damaged(path, error))?;
        Ok(SnapshotFile { path, reader })
    }

    /// Like [`read`], for the keys in a keyspace of the file. They have the names that its tenant uses.
    pub(crate) fn read(
        &self,
        keyspace: &str,
        keys: &Keys,
        mut memory: Memory,
    ) -> Result<(i64, Values)> {
        let mut values = Values::new();
        let revision = self.for_each_record(|Record { is_deletion, mut kv, .. }| {
            if !kv.key.starts_with(keyspace.as_bytes()) || kv.key.len() == keyspace.len() {
                return Ok(());
            }
            kv.key = kv.key.slice(keyspace.len()..);
            if is_deletion {
                memory.release(values.remove(&kv.key));
            } else if keys.contains(&kv.key) {
                let kv = detach(kv);
                memory.hold(&kv)?;
                memory.release(values.insert(kv.key.clone(), kv));
            }
            Ok(())
        })?;
        Ok((revision, values))
    }

    /// Passes all records to `visit`, the oldest first. Returns the snapshot's revision, which is its compact revision
    /// if no record is as late.
    pub(crate) fn for_each_record(&self, mut visit: impl FnMut(Record) -> Result) -> Result<i64> {
        if self.bucket("key")?.is_none() {
            return Err(damaged(self.path, Failure::error("it has no bucket of keys")));
        }
        let mut compact_revision = 0;
        self.for_each_row("meta", |key, value| {
            if key == b"scheduledCompactRev" {
                compact_revision = main_revision(&value).unwrap_or(0);
            }
            Ok(())
        })?;
        let mut revision = 1;
        let template = "reading the snapshot {wide_bar} {eta} left";
        let bar = progress_bar(self.reader.byte_size(), template);
        self.for_each_row("key", |key, record| {
            let bytes = record.len();
            bar.inc(bytes as u64);
            let kv = self.decode(record)?;
            revision = main_revision(key).unwrap_or(revision);
            let is_deletion = key.len() > REVISION_BYTES;
            visit(Record { revision, is_deletion, kv, bytes, compact_revision })
        })?;
        Ok(revision.max(compact_revision))
    }

    /// The id of the keyspace, if it is a tenant's snapshot.
    pub(crate) fn keyspace_id(&self) -> Result<Option<u64>> {
        let mut id = None;
        self.for_each_row("meta", |key, value| {
            if key == KEYSPACE_ID_KEY {
                id = value.first_chunk().copied().map(u64::from_be_bytes);
            }
            Ok(())
        })?;
        Ok(id)
    }

    /// The rows of the keyspaces, if it is root's snapshot.
    pub(crate) fn keyspaces(&self) -> Result<Vec<Keyspace>> {
        let mut rows = Vec::new();
        self.for_each_row("cluster", |key, value| {
            if key.starts_with(KEYSPACE_ROWS) {
                rows.push(self.decode(value)?);
            }
            Ok(())
        })?;
        Ok(rows)
    }

    /// Passes the values of a bucket to `visit`. A missing bucket has none.
    pub(crate) fn for_each_message<M: Message + Default>(
        &self,
        bucket: &str,
        mut visit: impl FnMut(M),
    ) -> Result {
        self.for_each_row(bucket, |_, value| self.decode(value).map(&mut visit))
    }

    fn for_each_row(&self, bucket: &str, mut visit: impl FnMut(&[u8], Bytes) -> Result) -> Result {
        let Some(bucket) = self.bucket(bucket)? else { return Ok(()) };
        for entry in self.reader.entries(&bucket) {
            let entry = entry.map_err(|error| damaged(self.path, error))?;
            if let Content::Value(value) = entry.content {
                visit(&entry.key, value)?;
            }
        }
        Ok(())
    }

    fn bucket(&self, name: &str) -> Result<Option<Bucket>> {
        for entry in self.reader.entries(&self.reader.root()) {
            let entry = entry.map_err(|error| damaged(self.path, error))?;
            if let Content::Bucket(bucket) = entry.content
                && entry.key == name
            {
                return Ok(Some(bucket));
            }
        }
        Ok(None)
    }

    fn decode<M: Message + Default>(&self, value: Bytes) -> Result<M> {
        M::decode(value).map_err(|error| damaged(self.path, error))
    }
}

fn damaged(path: &Path, cause: impl Into<Failure>) -> Failure {
    Failure::error(format!("{} is no intact snapshot: {}", path.display(), cause.into().message))
}

/// A copy of `member/snap/db` has no hash, and passes.
fn check_hash(file: &File) -> Result {
    let len = usize::try_from(file.metadata()?.len())?;
    if len.is_multiple_of(SECTOR_BYTES) {
        return Ok(());
    }
    let bar = progress_bar(len as u64, "checking the snapshot {wide_bar} {eta} left");
    let mut reader = BufReader::with_capacity(1 << 20, bar.wrap_read(file));
    let mut hasher = Context::new(&SHA256);
    let (mut sector, mut hash) = ([0; SECTOR_BYTES], Vec::with_capacity(HASH_BYTES));
    for _ in 0..len / SECTOR_BYTES {
        reader.read_exact(&mut sector)?;
        hasher.update(&sector);
    }
    reader.read_to_end(&mut hash)?;
    if hash == hasher.finish().as_ref() { Ok(()) } else { Err(Failure::error("its hash is wrong")) }
}

fn main_revision(encoded: &[u8]) -> Option<i64> {
    encoded.first_chunk().map(|main| i64::from_be_bytes(*main))
}
