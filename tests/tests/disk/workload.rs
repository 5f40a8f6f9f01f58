//! A workload of a few seconds: puts, flushes, log purges, a compaction and a defragmentation.

use etcd_proto::etcdserverpb::CompactionRequest;
use etcd_tests::{Client, Fixture, Member};
use std::collections::BTreeMap;
use std::path::Path;

const PREFIX: &str = "k";
pub(crate) const PUTS: usize = 45;
pub(crate) const KEYS: usize = PUTS * 2 / 3;
/// After so many puts the store is compacted and defragmented.
const COMPACTED_AFTER: usize = 25;
/// Large enough that files grow beyond what a flush leaves in memory.
const VALUE_BYTES: usize = 2000;

/// Keys with their values, as acknowledged or as read back.
pub(crate) type KeyValues = BTreeMap<String, String>;

/// Flags with which log and state are flushed and purged every few entries.
pub(crate) fn frequent_flush_flags() -> [String; 2] {
    ["--snapshot-count=10", "--snapshot-catchup-entries=5"].map(str::to_owned)
}

/// Prepares a member that keeps its data under `directory`.
pub(crate) fn member(fixture: &Fixture, directory: &Path) -> Member {
    let mut member = fixture.member(&[]);
    member.arguments.extend(frequent_flush_flags());
    member.set_data_dir(directory.join("data"));
    member
}

/// Runs the workload, stopping at the first failed put, and returns the acknowledged writes. Half
/// of the keys are put twice.
pub(crate) fn run(client: &Client) -> KeyValues {
    run_from(client, 0)
}

/// How the value of the put with this number starts.
pub(crate) fn mark(number: usize) -> String {
    format!("value {number}:")
}

/// As [`run`], with puts that are numbered from `first` on.
pub(crate) fn run_from(client: &Client, first: usize) -> KeyValues {
    let mut record = KeyValues::new();
    for number in 0..PUTS {
        let key = format!("{PREFIX}{:03}", number % KEYS);
        let value = format!("{}{}", mark(first + number), "x".repeat(VALUE_BYTES));
        if client.put(&key, &value).is_err() {
            // The failed put may still have been applied.
            record.remove(&key);
            break;
        }
        record.insert(key, value);
        if number == COMPACTED_AFTER {
            // These may fail; only the puts are checked.
            let _ = client.compact(CompactionRequest { revision: 12, physical: true });
            let _ = client.defragment();
        }
    }
    record
}

/// Reads the workload's keys from the member.
pub(crate) fn read(client: &Client) -> KeyValues {
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    let found = client.get_prefix(PREFIX).expect("it serves");
    found.iter().map(|kv| (text(&kv.key), text(&kv.value))).collect()
}
