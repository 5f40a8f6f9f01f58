//! A snapshot file with the live keys and the leases of one keyspace, and nothing of its cluster.

use std::collections::BTreeMap;
use std::io::Write;

use bytes::{Buf as _, Bytes, BytesMut};
use etcd_auth::{Identity, lease_owner};
use etcd_bolt::{BoltWriter, Layout, PartialFile};
use etcd_mvcc::{FrozenRange, RangeQuery, Revision, SortOrder, SortTarget};
use etcd_namespace::Namespace;
use etcd_proto::etcdserverpb::RangeResponse;
use etcd_proto::{KEYSPACE_ID_KEY, leasepb};
use etcd_storage::{Storage, Table};
use prost::Message as _;

use crate::buckets::{BUCKETS, STORAGE_VERSION, first_auth};
use crate::cluster::VERSION;
use crate::{Error, Refusal, Views};

/// The keys in the bucket `meta` that mark a store as compacted, in key order.
const COMPACTIONS: [&str; 2] = ["finishedCompactRev", "scheduledCompactRev"];
/// About how many bytes of records are read at once while the file is measured.
const MEASURED_PART_BYTES: usize = 1 << 20;
/// The memory of a lease in its map.
const LEASE_BYTES: usize = 48;
/// The time to live of a key's lease that was revoked between reading the keys and the leases.
const REVOKED_LEASE_SECONDS: i64 = 60;
/// Each further attempt needs another compaction, Raft snapshot or restore to finish while the keys are listed.
const MAX_ATTEMPTS: usize = 16;

/// A keyspace at one revision as a bbolt file, whose keys lack the prefix. It is marked as compacted at that revision,
/// so a server that restores it goes on from there. It holds no thread between two parts.
#[derive(Debug)]
pub struct KeyspaceSnapshot {
    contents: Contents,
    layout: Layout,
    file: PartialFile,
}

/// Supplies the rows of the file in order, and remembers where the next part begins.
#[derive(Debug)]
struct Contents {
    storage: Storage,
    /// The file has it, so that a restore can tell the snapshot of another tenant.
    keyspace_id: u64,
    prefix_bytes: usize,
    revision: i64,
    cluster_version: Option<String>,
    storage_version: Option<String>,
    /// The keys that are not written yet, by mod revision.
    keys: FrozenRange,
    /// By unsigned id, which is the order of the bucket. Writing a key adds its lease.
    leases: BTreeMap<u64, LeaseTimes>,
    cursor: Cursor,
}

#[derive(Debug, Clone, Copy)]
struct LeaseTimes {
    ttl: i64,
    remaining_ttl: i64,
}

#[derive(Debug, Default)]
struct Cursor {
    /// The index in [`BUCKETS`].
    bucket: usize,
    is_begun: bool,
    /// The revision of the last key that was written.
    last_row: Revision,
    next_lease: u64,
}

impl KeyspaceSnapshot {
    /// The memory that [`measure`](KeyspaceSnapshot::measure) takes for each key, to sort them.
    pub const SORTED_KEY_BYTES: usize = 80;

    /// Measures the current state of a caller's keyspace, which reads all its values. Blocks on the storage.
    ///
    /// # Errors
    /// `Refused` if the keyspace is closed. Also fails if the storage cannot be read.
    pub fn measure(views: &Views, caller: &Identity) -> Result<KeyspaceSnapshot, Error> {
        let prefix = caller.keyspace.as_str();
        let (keyspace_id, revision, [measured_keys, written_keys]) = freeze(views, prefix)?;
        let mut leases = BTreeMap::new();
        for id in views.lessor.ids_owned_by(&lease_owner(prefix)) {
            leases.extend(lease_times(&views.storage, id)?.map(|it| (id.cast_unsigned(), it)));
        }
        let cluster = views.cluster();
        let mut contents = Contents {
            storage: views.storage.clone(),
            keyspace_id,
            prefix_bytes: prefix.len(),
            revision,
            cluster_version: cluster.version.clone(),
            storage_version: cluster.storage_version().map(|version| version.to_string()),
            keys: measured_keys,
            leases,
            cursor: Cursor::default(),
        };
        let layout = Layout::measure(|writer| {
            while !contents.write_part(MEASURED_PART_BYTES, writer)? {}
            Ok::<_, Error>(())
        })?;
        let contents = Contents { keys: written_keys, cursor: Cursor::default(), ..contents };
        Ok(KeyspaceSnapshot { contents, layout, file: PartialFile::new(layout) })
    }

    /// The size of the file.
    pub fn byte_size(&self) -> u64 {
        self.layout.byte_size()
    }

    /// The length of the longest stored key-value.
    pub fn longest_record_bytes(&self) -> usize {
        self.contents.keys.longest_bytes
    }

    /// The memory that it keeps between two parts, for its lists of keys and leases.
    pub fn memory_bytes(&self) -> usize {
        self.contents.keys.memory_bytes() + self.contents.leases.len() * LEASE_BYTES
    }

    /// See [`Buckets::storage_version`](crate::Buckets::storage_version).
    pub fn storage_version(&self) -> Option<&str> {
        self.contents.storage_version.as_deref()
    }

    /// Writes the next part: about `bytes`, or one long record. Returns whether that was the last.
    ///
    /// # Errors
    /// Fails if the storage cannot be read, or with `File` if writing to the sink fails.
    pub fn write_next(&mut self, bytes: usize, sink: &mut dyn Write) -> Result<bool, Error> {
        self.file.write(sink, |writer| self.contents.write_part(bytes, writer))
    }
}

/// The id of a keyspace, the current revision, and its keys at that: once for measuring, and once for writing.
fn freeze(views: &Views, prefix: &str) -> Result<(u64, i64, [FrozenRange; 2]), Error> {
    let mut query = RangeQuery {
        key: Bytes::from_static(b"\0"),
        range_end: Bytes::from_static(b"\0"),
        sort_order: SortOrder::Ascend,
        sort_target: SortTarget::Mod,
        ..RangeQuery::default()
    };
    Namespace::new(prefix).prefix_range(&mut query.key, &mut query.range_end);
    let attempt = || {
        let reader = views.mvcc.reader();
        let keys = [reader.frozen_range(&query)?.kvs, reader.frozen_range(&query)?.kvs];
        // A restore closes the keyspace before its first write, and raises the floor to its last one. So this check,
        // which follows the read, finds every revision at which a restore was half done.
        match views.auth.newest().keyspace(prefix).filter(|keyspace| keyspace.is_open) {
            None => Err(etcd_auth::Refusal::KeyspaceClosed.into()),
            Some(keyspace) if keyspace.floor > reader.revision() => Err(Refusal::Compacted.into()),
            Some(keyspace) => Ok((keyspace.id, reader.revision(), keys)),
        }
    };
    let mut result = attempt();
    for _ in 1..MAX_ATTEMPTS {
        if !matches!(result, Err(Error::Refused(Refusal::Compacted))) {
            break;
        }
        result = attempt();
    }
    result
}

/// `None` if the lease does not exist.
fn lease_times(storage: &Storage, id: i64) -> Result<Option<LeaseTimes>, Error> {
    let Some(row) = storage.get(Table::Lease, &id.to_be_bytes())? else { return Ok(None) };
    let lease = leasepb::Lease::decode(&row[..]).map_err(|error| damaged(Table::Lease, &error))?;
    Ok(Some(LeaseTimes { ttl: lease.ttl, remaining_ttl: lease.remaining_ttl }))
}

fn damaged(table: Table, error: &prost::DecodeError) -> Error {
    Error::Damaged { table: table.name(), reason: error.to_string() }
}

/// A revision as etcd stores it.
fn encode_revision(Revision { main, sub }: Revision) -> Vec<u8> {
    [&main.to_be_bytes()[..], b"_", &sub.to_be_bytes()].concat()
}

impl Contents {
    /// Writes about `bytes` of keys or leases. Returns whether all is written.
    fn write_part(&mut self, bytes: usize, writer: &mut BoltWriter<'_>) -> Result<bool, Error> {
        while let Some(&table) = BUCKETS.get(self.cursor.bucket) {
            if !self.cursor.is_begun {
                writer.bucket(table.name().as_bytes())?;
            }
            let is_done = match table {
                Table::Key => self.write_keys(bytes, writer)?,
                Table::Lease => self.write_leases(bytes, writer)?,
                table => {
                    let rows = self.fixed_rows(table);
                    rows.iter().try_for_each(|(key, value)| writer.pair(key, value))?;
                    true
                }
            };
            self.cursor.is_begun = !is_done;
            if !is_done {
                return Ok(false);
            }
            self.cursor.bucket += 1;
        }
        Ok(true)
    }

    /// Returns whether no key was left to write.
    fn write_keys(&mut self, bytes: usize, writer: &mut BoltWriter<'_>) -> Result<bool, Error> {
        if self.keys.is_done() {
            return Ok(true);
        }
        let mut page = BytesMut::new();
        self.keys.fill(&mut page, bytes)?;
        let page = RangeResponse::decode(page.freeze()).map_err(|it| damaged(Table::Key, &it))?;
        for mut kv in page.kvs {
            kv.key.advance(self.prefix_bytes);
            // The stored sub revisions have gaps, which would tell of other keys.
            let last = self.cursor.last_row;
            let sub = if last.main == kv.mod_revision { last.sub + 1 } else { 0 };
            self.cursor.last_row = Revision { main: kv.mod_revision, sub };
            writer.pair(&encode_revision(self.cursor.last_row), &kv.encode_to_vec())?;
            self.add_lease(kv.lease)?;
        }
        Ok(false)
    }

    /// Adds a key's lease that the keyspace does not own. Without it the key would never expire.
    fn add_lease(&mut self, id: i64) -> Result<(), Error> {
        if id != 0 && !self.leases.contains_key(&id.cast_unsigned()) {
            let revoked = LeaseTimes { ttl: REVOKED_LEASE_SECONDS, remaining_ttl: 0 };
            let times = lease_times(&self.storage, id)?.unwrap_or(revoked);
            self.leases.insert(id.cast_unsigned(), times);
        }
        Ok(())
    }

    /// Returns whether the last lease is written.
    fn write_leases(&mut self, bytes: usize, writer: &mut BoltWriter<'_>) -> Result<bool, Error> {
        let mut leases = self.leases.range(self.cursor.next_lease..);
        for (id, &LeaseTimes { ttl, remaining_ttl }) in
            leases.by_ref().take(bytes.div_ceil(LEASE_BYTES))
        {
            let row =
                leasepb::Lease { id: id.cast_signed(), ttl, remaining_ttl, owner: String::new() };
            writer.pair(&id.to_be_bytes(), &row.encode_to_vec())?;
        }
        let Some((&next, _)) = leases.next() else { return Ok(true) };
        self.cursor.next_lease = next;
        Ok(false)
    }

    /// The rows of a bucket other than those of keys and leases.
    fn fixed_rows(&self, table: Table) -> BTreeMap<Vec<u8>, Vec<u8>> {
        let version_row = |key: &[u8], version: &Option<String>| {
            version.clone().map(|version| (key.to_vec(), version.into_bytes()))
        };
        match table {
            Table::Auth => first_auth(),
            Table::Cluster => version_row(VERSION, &self.cluster_version).into_iter().collect(),
            Table::Meta => {
                let revision = encode_revision(Revision { main: self.revision, sub: 0 });
                let compactions = COMPACTIONS.map(|key| (key.into(), revision.clone()));
                let version = version_row(STORAGE_VERSION.as_bytes(), &self.storage_version);
                let id = (KEYSPACE_ID_KEY.to_vec(), self.keyspace_id.to_be_bytes().to_vec());
                compactions.into_iter().chain(version).chain([id]).collect()
            }
            _ => BTreeMap::new(),
        }
    }
}
