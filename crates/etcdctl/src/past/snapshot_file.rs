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

/// The snapshot's revision, and those of `keys` that are live at it.
pub(crate) fn read(path: &Path, keys: &Keys, memory: Memory) -> Result<(i64, Values)> {
    let file = File::open(path).map_err(|error| Failure::io("open", path, &error))?;
    check_hash(&file).and_then(|()| live_keys(file, keys, memory)).map_err(|failure| {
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

/// The outer error is a fault of the file, and the inner one a lack of memory.
fn live_keys(file: File, keys: &Keys, mut memory: Memory) -> Result<Result<(i64, Values)>> {
    let reader = BoltReader::of(file)?;
    let buckets = reader.entries(&reader.root()).collect::<Result<Vec<_>, _>>()?;
    let found = buckets.into_iter().find(|entry| entry.key == "key");
    let Some(Content::Bucket(bucket)) = found.map(|entry| entry.content) else {
        return Err(Failure::error("it has no bucket of keys"));
    };
    let (mut revision, mut values) = (1, Values::new());
    let bar = progress_bar(reader.byte_size(), "reading the snapshot {wide_bar} {eta} left");
    for entry in reader.entries(&bucket) {
        let entry = entry?;
        let Content::Value(record) = entry.content else { continue };
        bar.inc(record.len() as u64);
        let kv = KeyValue::decode(record)?;
        revision = entry.key.first_chunk().map_or(revision, |main| i64::from_be_bytes(*main));
        if entry.key.len() > REVISION_BYTES {
            memory.release(values.remove(&kv.key));
        } else if keys.contains(&kv.key) {
            let kv = detach(kv);
            if let Err(failure) = memory.hold(&kv) {
                return Ok(Err(failure));
            }
            memory.release(values.insert(kv.key.clone(), kv));
        }
    }
    Ok(Ok((revision, values)))
}
