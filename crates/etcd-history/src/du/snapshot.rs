//! Sums the records of a snapshot file, as a member sums those of its store.

use std::collections::HashMap;
use std::path::Path;

use bytes::Bytes;
use etcd_cli::Failure;
use etcd_console::Result;
use etcd_proto::historypb::Sum;

use crate::past::memory::MAX_BYTES;
use crate::past::snapshot_file::{Record, SnapshotFile};
use crate::usage::Usage;

/// What the sum of a key takes in memory beside its name.
const KEY_BYTES: usize = 160;

pub(super) fn sum(path: &Path, root: &[u8], depth: usize) -> Result<Usage> {
    let mut usage = Usage::new(root, depth);
    let mut keys = HashMap::<Bytes, Sum>::new();
    let mut held_bytes = 0;
    let revision = SnapshotFile::open(path)?.for_each_record(|record| {
        usage.since_revision = record.compact_revision;
        let key = &record.kv.key;
        if let Some(sum) = keys.get_mut(key) {
            add(sum, &record);
        } else if key.starts_with(root) {
            held_bytes += KEY_BYTES + key.len();
            if held_bytes > MAX_BYTES {
                let bound = MAX_BYTES >> 30;
                let message =
                    format!("these keys take over {bound} GiB of memory: name a longer prefix");
                return Err(Failure::error(message));
            }
            let name = Bytes::copy_from_slice(key);
            add(keys.entry(name.clone()).or_insert(Sum { name, ..Sum::default() }), &record);
        }
        Ok(())
    })?;
    usage.revision = revision;
    for key in keys.values().filter(|key| key.keys > 0 || key.writes > 0) {
        usage.add_key(key)?;
    }
    Ok(usage)
}

fn add(sum: &mut Sum, record: &Record) {
    let bytes = record.bytes as u64;
    if record.revision > record.compact_revision {
        sum.writes += 1;
        sum.history_bytes += sum.live_bytes + if record.is_deletion { bytes } else { 0 };
    }
    sum.keys = u64::from(!record.is_deletion);
    sum.live_bytes = if record.is_deletion { 0 } else { bytes };
}
