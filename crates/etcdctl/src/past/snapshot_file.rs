//! Reads keys from a snapshot in etcd's format.

use std::fs::File;
use std::io::{BufReader, Read as _};
use std::path::Path;

use aws_lc_rs::digest::{Context, SHA256};
use etcd_bolt::{BoltReader, Content};
use etcd_cli::Failure;
use etcd_proto::mvccpb::KeyValue;
use prost::Message as _;

use crate::Result;
use crate::past::keys::Keys;
use crate::past::memory::Memory;
use crate::past::reader::{Values, detach};
use crate::terminal::progress_bar;

/// The length of a put's key in the bucket `key`. That of a deletion has one more byte.
const REVISION_BYTES: usize = 17;
/// A database consists of whole sectors. `snapshot save` appends their SHA-256.
const SECTOR_BYTES: usize = 512;
const HASH_BYTES: usize = 32;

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
pub(crate) fn read(path: &Path, keys: &Keys, mut memory: Memory) -> Result<(i64, Values)> {
    let mut values = Values::new();
    let revision = for_each_record(path, |Record { is_deletion, kv, .. }| {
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

/// Passes all records to `visit`, the oldest first. Returns the snapshot's revision.
pub(crate) fn for_each_record(path: &Path, visit: impl FnMut(Record) -> Result) -> Result<i64> {
    let file = File::open(path).map_err(|error| Failure::io("open", path, &error))?;
    check_hash(&file).and_then(|()| visit_records(file, visit)).map_err(|failure| {
        Failure::error(format!("{} is no intact snapshot: {}", path.display(), failure.message))
    })?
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

/// The outer error is a fault of the file, and the inner one that of `visit`.
fn visit_records(file: File, mut visit: impl FnMut(Record) -> Result) -> Result<Result<i64>> {
    let reader = BoltReader::of(file)?;
    let buckets = reader.entries(&reader.root()).collect::<Result<Vec<_>, _>>()?;
    let bucket = |name: &str| match &buckets.iter().find(|entry| entry.key == name)?.content {
        Content::Bucket(bucket) => Some(bucket),
        Content::Value(_) => None,
    };
    let keys = bucket("key").ok_or_else(|| Failure::error("it has no bucket of keys"))?;
    let mut compact_revision = 0;
    for entry in bucket("meta").into_iter().flat_map(|meta| reader.entries(meta)) {
        let entry = entry?;
        if let Content::Value(value) = &entry.content
            && entry.key == "scheduledCompactRev"
        {
            compact_revision = main_revision(value).unwrap_or(0);
        }
    }
    let mut revision = 1;
    let bar = progress_bar(reader.byte_size(), "reading the snapshot {wide_bar} {eta} left");
    for entry in reader.entries(keys) {
        let entry = entry?;
        let Content::Value(record) = entry.content else { continue };
        let bytes = record.len();
        bar.inc(bytes as u64);
        let kv = KeyValue::decode(record)?;
        revision = main_revision(&entry.key).unwrap_or(revision);
        let is_deletion = entry.key.len() > REVISION_BYTES;
        if let Err(failure) = visit(Record { revision, is_deletion, kv, bytes, compact_revision }) {
            return Ok(Err(failure));
        }
    }
    Ok(Ok(revision))
}

fn main_revision(encoded: &[u8]) -> Option<i64> {
    encoded.first_chunk().map(|main| i64::from_be_bytes(*main))
}
