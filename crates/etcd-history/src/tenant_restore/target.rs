//! The keys that a restore gives a keyspace, under their real names.
//!
//! All values are copied before the first change, so that no compaction can take them away halfway.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Read as _, Seek as _, SeekFrom, Write as _};

use bytes::Bytes;
use etcd_cli::Failure;
use etcd_console::Result;
use etcd_kube::COMPACTION_KEY;
use etcd_proto::etcdserverpb::LeaseGrantRequest;
use etcd_proto::mvccpb::KeyValue;
use tempfile::SpooledTempFile;

/// Beyond this size the values move from memory to a temporary file, which has no name.
const MEMORY_BYTES: usize = 16 << 20;
/// The time to live of a lease that the source does not know.
const UNKNOWN_LEASE_SECONDS: i64 = 60;

/// Only the names of the keys are in memory.
pub(super) struct Target {
    /// The API servers' count of their compactions. An earlier one would be wrong, so it stays as it is.
    compaction_key: Bytes,
    entries: BTreeMap<Bytes, Entry>,
    values: RefCell<SpooledTempFile>,
    /// The leases to grant. They are known after [`Target::replace_leases`].
    pub(super) leases: Vec<LeaseGrantRequest>,
}

#[derive(Clone, Copy)]
pub(super) struct Entry {
    offset: u64,
    pub(super) value_bytes: usize,
    pub(super) lease: i64,
    /// A mod revision at which the cluster's key is known to have this value and lease; zero if none is known.
    pub(super) equal_at: i64,
}

impl Target {
    pub(super) fn new(keyspace: &str) -> Target {
        Target {
            compaction_key: [keyspace.as_bytes(), COMPACTION_KEY].concat().into(),
            entries: BTreeMap::new(),
            values: RefCell::new(SpooledTempFile::new(MEMORY_BYTES)),
            leases: Vec::new(),
        }
    }

    /// Whether a restore leaves a key as it is.
    pub(super) fn ignores(&self, key: &[u8]) -> bool {
        self.compaction_key == key
    }

    /// Adds or replaces a key with the value and the lease of `kv`.
    pub(super) fn put(&mut self, key: &[u8], kv: &KeyValue, equal_at: i64) -> Result {
        if self.ignores(key) {
            return Ok(());
        }
        let values = self.values.get_mut();
        let offset = values.seek(SeekFrom::End(0)).map_err(|error| file_failure(&error))?;
        values.write_all(&kv.value).map_err(|error| file_failure(&error))?;
        let entry = Entry { offset, value_bytes: kv.value.len(), lease: kv.lease, equal_at };
        self.entries.insert(Bytes::copy_from_slice(key), entry);
        Ok(())
    }

    pub(super) fn remove(&mut self, key: &[u8]) {
        self.entries.remove(key);
    }

    pub(super) fn entry(&self, key: &[u8]) -> Option<Entry> {
        self.entries.get(key).copied()
    }

    /// In key order.
    pub(super) fn keys(&self) -> impl Iterator<Item = &Bytes> {
        self.entries.keys()
    }

    /// The value of one of its keys.
    pub(super) fn value(&self, key: &[u8]) -> Result<Bytes> {
        let entry = self.entry(key).expect("only the target's keys are put");
        let mut values = self.values.borrow_mut();
        let mut value = vec![0; entry.value_bytes];
        values.seek(SeekFrom::Start(entry.offset)).map_err(|error| file_failure(&error))?;
        values.read_exact(&mut value).map_err(|error| file_failure(&error))?;
        Ok(value.into())
    }

    /// Whether a key of the cluster has its value and its lease already. If so, that is remembered.
    pub(super) fn is_reached_by(&mut self, now: &KeyValue) -> Result<bool> {
        let is_alike = |it: Entry| it.lease == now.lease && it.value_bytes == now.value.len();
        let is_equal =
            self.entry(&now.key).is_some_and(is_alike) && self.value(&now.key)? == now.value;
        if is_equal && let Some(entry) = self.entries.get_mut(&now.key) {
            entry.equal_at = now.mod_revision;
        }
        Ok(is_equal)
    }

    /// The leases of the keys.
    pub(super) fn lease_ids(&self) -> BTreeSet<i64> {
        self.entries.values().map(|entry| entry.lease).filter(|id| *id != 0).collect()
    }

    /// Gives each lease of the source a new id. The old one may be another tenant's, or that of a lock whose holder
    /// must learn that it has lost it. `granted_seconds` has the times to live that are known.
    pub(super) fn replace_leases(&mut self, granted_seconds: &BTreeMap<i64, i64>) {
        let mut grants = BTreeMap::new();
        for entry in self.entries.values_mut().filter(|entry| entry.lease != 0) {
            let grant = grants.entry(entry.lease).or_insert_with_key(|old| {
                let known = granted_seconds.get(old).copied().filter(|seconds| *seconds > 0);
                let ttl = known.unwrap_or(UNKNOWN_LEASE_SECONDS);
                LeaseGrantRequest { id: rand::random_range(1..=i64::MAX), ttl }
            });
            entry.lease = grant.id;
            entry.equal_at = 0;
        }
        self.leases = grants.into_values().collect();
    }
}

fn file_failure(error: &io::Error) -> Failure {
    Failure::error(format!(
        "cannot keep the values in a temporary file in {}: {error}. Set TMPDIR to a directory with room for them",
        std::env::temp_dir().display()
    ))
}
