//! The whole state in etcd's format: ten buckets, byte for byte.

pub(crate) mod history_row;
mod key_pages;
pub(crate) mod snapshot_parts;

use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::sync::OnceLock;

use etcd_bolt::{BoltWriter, Layout};
use etcd_raft::{Applied, Membership};
use etcd_storage::{Table, View};
use serde::Serialize;

use crate::buckets::history_row::HistoryRow;
use crate::buckets::key_pages::KeyPages;
use crate::cluster::VERSION;
use crate::{Error, Version};

/// etcd's buckets by name.
pub(crate) const BUCKETS: [Table; 10] = [
    Table::Alarm,
    Table::Auth,
    Table::AuthRoles,
    Table::AuthUsers,
    Table::Cluster,
    Table::Key,
    Table::Lease,
    Table::Members,
    Table::MembersRemoved,
    Table::Meta,
];

const CONSISTENT_INDEX: &str = "consistent_index";
const TERM: &str = "term";
const CONF_STATE: &str = "confState";
pub(crate) const STORAGE_VERSION: &str = "storageVersion";
/// The keys that the hash ignores, as they may differ between members with the same data.
const UNHASHED: [&str; 3] = [CONSISTENT_INDEX, TERM, STORAGE_VERSION];
/// The key of the auth revision, and its initial value.
pub(crate) const AUTH_REVISION: &str = "authRevision";
const FIRST_AUTH_REVISION: u64 = 1;

/// The whole state at one moment, as etcd's buckets. See [`Views::buckets`](crate::Views::buckets).
#[derive(Debug)]
pub struct Buckets<'v> {
    view: &'v View<'v>,
    applied: Applied,
    storage_version: Option<String>,
    /// Only a snapshot has it.
    history: Option<HistoryRow>,
    /// Set by measuring.
    key_pages: OnceLock<KeyPages>,
}

/// Where the next part of a file begins.
#[derive(Debug, Default)]
struct Cursor {
    /// The index in [`BUCKETS`].
    bucket: usize,
    /// The next key; `None` before the bucket is begun.
    key: Option<Vec<u8>>,
}

/// Receives the buckets in name order, each followed by its pairs in key order.
trait Visitor {
    fn bucket(&mut self, table: Table) -> Result<(), Error>;
    fn pair(&mut self, table: Table, key: &[u8], value: &[u8]) -> Result<(), Error>;
}

impl<'v> Buckets<'v> {
    pub(crate) fn of(view: &'v View<'v>) -> Result<Buckets<'v>, Error> {
        let version = view.get(Table::Cluster, VERSION)?;
        let version = version.and_then(|bytes| String::from_utf8(bytes.to_vec()).ok());
        let storage_version =
            version.as_deref().and_then(Version::parse).and_then(Version::of_storage);
        let storage_version = storage_version.map(|version| version.to_string());
        Ok(Buckets {
            view,
            applied: Applied::load_view(view)?,
            storage_version,
            history: None,
            key_pages: OnceLock::new(),
        })
    }

    /// The storage version, such as "3.7.0". `None` until the cluster has a version.
    pub fn storage_version(&self) -> Option<&str> {
        self.storage_version.as_deref()
    }

    /// The CRC-32C of all names, keys and values, as etcd 3.7.5 computes it. It is the same on members with
    /// the same data.
    ///
    /// # Errors
    /// Fails if the storage cannot be read.
    pub fn hash(&self) -> Result<u32, Error> {
        let mut hasher = Hasher { crc: 0 };
        self.visit(&mut hasher, |hasher| self.visit_rows(Table::Key, hasher))?;
        Ok(hasher.crc)
    }

    /// Computes the layout of the file that [`write`](Buckets::write) writes, and so its size.
    ///
    /// # Errors
    /// Fails if the storage cannot be read.
    pub fn measure(&self) -> Result<Layout, Error> {
        Layout::measure(|writer| {
            self.visit(writer, |writer| {
                let measured = KeyPages::measure(self.view, writer)?;
                match self.key_pages.get_or_init(|| measured).is_large {
                    true => Ok(()),
                    false => self.visit_rows(Table::Key, writer),
                }
            })
        })
    }

    /// The length of the longest stored key-value; zero before [`measure`](Buckets::measure).
    pub fn longest_record_bytes(&self) -> usize {
        self.key_pages.get().map_or(0, |pages| pages.longest_value_bytes)
    }

    /// Writes everything as a bbolt file that etcd can read, from front to back.
    ///
    /// # Errors
    /// Fails if the storage cannot be read, or with `File` if writing to the sink fails.
    pub fn write(&self, layout: Layout, sink: &mut dyn std::io::Write) -> Result<(), Error> {
        if self.key_pages.get().is_none() {
            self.measure()?;
        }
        layout.write(sink, |writer| {
            self.write_part(&mut Cursor::default(), usize::MAX, writer).map(drop)
        })
    }

    /// Writes about `bytes` from `cursor` on. Returns whether all is written.
    fn write_part(
        &self,
        cursor: &mut Cursor,
        bytes: usize,
        writer: &mut BoltWriter<'_>,
    ) -> Result<bool, Error> {
        let has_large_keys = self.key_pages.get().is_some_and(|pages| pages.is_large);
        let mut left = bytes;
        while let Some(&table) = BUCKETS.get(cursor.bucket) {
            if cursor.key.is_none() {
                Visitor::bucket(writer, table)?;
            }
            let from = cursor.key.take().unwrap_or_default();
            cursor.key = match table {
                Table::Meta => self.visit_merged(table, self.meta(), writer).map(|()| None)?,
                Table::Auth => self.visit_merged(table, first_auth(), writer).map(|()| None)?,
                Table::Key if has_large_keys => {
                    KeyPages::write(self.view, &from, &mut left, writer)?
                }
                table => self.write_rows(table, &from, &mut left, writer)?,
            };
            if cursor.key.is_some() {
                return Ok(false);
            }
            cursor.bucket += 1;
        }
        Ok(true)
    }

    /// Writes rows until `left` bytes are used up. Returns the key of the next one.
    fn write_rows(
        &self,
        table: Table,
        from: &[u8],
        left: &mut usize,
        writer: &mut BoltWriter<'_>,
    ) -> Result<Option<Vec<u8>>, Error> {
        let mut next = Ok(None);
        self.view.scan(table, from..&[], |key, value| {
            next = match *left {
                0 => Ok(Some(key.to_vec())),
                _ => writer.pair(key, value).map(|()| None),
            };
            *left = left.saturating_sub(key.len() + value.len());
            if matches!(next, Ok(None)) {
                ControlFlow::Continue(())
            } else {
                ControlFlow::Break(())
            }
        })?;
        Ok(next?)
    }

    /// Writes all buckets of a state, but no pairs of the bucket `key`. It reads no revisions.
    ///
    /// # Errors
    /// As [`write`](Buckets::write).
    pub fn write_without_keys(
        view: &'v View<'v>,
        writer: &mut BoltWriter<'_>,
    ) -> Result<(), Error> {
        Buckets::of(view)?.visit(writer, |_| Ok(()))
    }

    /// Visits all buckets. `keys` supplies the pairs of the bucket `key`.
    fn visit<V: Visitor>(
        &self,
        visitor: &mut V,
        keys: impl Fn(&mut V) -> Result<(), Error>,
    ) -> Result<(), Error> {
        for table in BUCKETS {
            visitor.bucket(table)?;
            match table {
                Table::Meta => self.visit_merged(table, self.meta(), visitor)?,
                Table::Auth => self.visit_merged(table, first_auth(), visitor)?,
                Table::Key => keys(visitor)?,
                table => self.visit_rows(table, visitor)?,
            }
        }
        Ok(())
    }

    fn visit_rows(&self, table: Table, visitor: &mut impl Visitor) -> Result<(), Error> {
        self.visit_table(table, |key, value| visitor.pair(table, key, value))
    }

    fn visit_table(
        &self,
        table: Table,
        mut visit: impl FnMut(&[u8], &[u8]) -> Result<(), Error>,
    ) -> Result<(), Error> {
        let mut outcome = Ok(());
        self.view.scan(table, &[]..&[], |key, value| {
            outcome = visit(key, value);
            if outcome.is_ok() { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
        })?;
        outcome
    }

    /// Visits a small table together with rows that this server does not store in it. If a key is in
    /// both, the row of the table is used.
    fn visit_merged(
        &self,
        table: Table,
        additional: BTreeMap<Vec<u8>, Vec<u8>>,
        visitor: &mut impl Visitor,
    ) -> Result<(), Error> {
        let mut rows = additional;
        self.visit_table(table, |key, value| {
            rows.insert(key.to_vec(), value.to_vec());
            Ok(())
        })?;
        rows.iter().try_for_each(|(key, value)| visitor.pair(table, key, value))
    }

    /// The rows of the bucket `meta` that this server stores elsewhere: raft's position and membership,
    /// the storage version, and the history.
    fn meta(&self) -> BTreeMap<Vec<u8>, Vec<u8>> {
        let Applied { position, membership, .. } = &self.applied;
        let numbers = [(CONSISTENT_INDEX, position.index), (TERM, position.term)];
        let numbers = numbers.into_iter().filter(|(_, number)| *number > 0);
        let numbers = numbers.map(|(key, number)| (key, number.to_be_bytes().to_vec()));
        let conf_state = (!membership.members.is_empty()).then(|| conf_state(membership));
        let conf_state = conf_state.map(|json| (CONF_STATE, json.into_bytes()));
        let version = self.storage_version.clone();
        let version = version.map(|version| (STORAGE_VERSION, version.into_bytes()));
        let pairs = numbers.chain(conf_state).chain(version);
        let history = self.history.map(|it| (HistoryRow::KEY.to_vec(), it.encode(position.index)));
        pairs.map(|(key, value)| (key.as_bytes().to_vec(), value)).chain(history).collect()
    }
}

/// The rows of the bucket `auth` that etcd creates at its first start.
pub(crate) fn first_auth() -> BTreeMap<Vec<u8>, Vec<u8>> {
    [(AUTH_REVISION.as_bytes().to_vec(), FIRST_AUTH_REVISION.to_be_bytes().to_vec())].into()
}

/// The voters and learners as etcd 3.7.5 stores them. The order of the fields is part of the format.
#[derive(Default, Serialize)]
struct ConfState {
    #[serde(skip_serializing_if = "Vec::is_empty")]
    voters: Vec<u64>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    learners: Vec<u64>,
    auto_leave: bool,
}

/// The JSON of a membership's [`ConfState`].
fn conf_state(membership: &Membership) -> String {
    let mut state = ConfState::default();
    for (id, member) in &membership.members {
        let list = if member.is_learner { &mut state.learners } else { &mut state.voters };
        list.push(id.0);
    }
    serde_json::to_string(&state).expect("numbers and a flag are valid in JSON")
}

struct Hasher {
    crc: u32,
}

impl Visitor for Hasher {
    fn bucket(&mut self, table: Table) -> Result<(), Error> {
        self.crc = crc32c::crc32c_append(self.crc, table.name().as_bytes());
        Ok(())
    }

    fn pair(&mut self, table: Table, key: &[u8], value: &[u8]) -> Result<(), Error> {
        if table == Table::Meta && UNHASHED.iter().any(|unhashed| unhashed.as_bytes() == key) {
            return Ok(());
        }
        self.crc = crc32c::crc32c_append(self.crc, key);
        self.crc = crc32c::crc32c_append(self.crc, value);
        Ok(())
    }
}

impl Visitor for BoltWriter<'_> {
    fn bucket(&mut self, table: Table) -> Result<(), Error> {
        Ok(BoltWriter::bucket(self, table.name().as_bytes())?)
    }

    fn pair(&mut self, _: Table, key: &[u8], value: &[u8]) -> Result<(), Error> {
        Ok(BoltWriter::pair(self, key, value)?)
    }
}

#[cfg(test)]
#[path = "buckets_tests.rs"]
mod tests;
