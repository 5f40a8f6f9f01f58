//! The hashes of keys, leases and users that go into the running checksum.
//!
//! Members of different releases compare them. So what they cover, and the encoding of those rows, must not change
//! unless the checksum of etcd-raft gets a new tag.

use std::ops::ControlFlow;

use crc32c::crc32c_append;
use etcd_mvcc::{Mvcc, RangePages, RangeQuery};
use etcd_proto::authpb::User;
use etcd_storage::{Batch, BatchPosition, Storage, Table, TableId};
use prost::Message as _;

use crate::Error;
use crate::buckets::AUTH_REVISION;

/// The tables that count beside the keys. Others depend on batches or on the member's flags, or are Raft's own.
const TABLES: [Table; 4] = [Table::Lease, Table::Auth, Table::AuthUsers, Table::AuthRoles];
const PAGE_KEYS: usize = 1024;
const PAGE_BYTES: usize = 4 << 20;
/// The keys of a page if their values are large.
const LARGE_PAGE_KEYS: usize = 8;

/// The hash of the changes after a place of a batch.
pub(crate) fn of_changes(batch: &Batch, since: BatchPosition) -> u32 {
    let mut crc = batch.revisions_crc_since(since);
    for (table, key, value) in batch.other_changes_since(since) {
        if let Some(table) = TABLES.into_iter().find(|it| TableId::from(*it) == table) {
            visit_row(table, key, value, |part| crc = crc32c_append(crc, part));
        }
    }
    crc
}

/// The hash of the current keys, the leases, the users and the roles.
pub(crate) fn of_state(mvcc: &Mvcc, storage: &Storage) -> Result<u32, Error> {
    let mut hash = StateHash::begin(mvcc, storage)?;
    loop {
        if let Some(crc) = hash.step()? {
            return Ok(crc);
        }
    }
}

/// The same in steps. It leaves out what differs between good copies of one revision, such as past revisions.
pub(crate) struct StateHash {
    pages: RangePages,
    /// The keys that are not in `crc` yet.
    left: i64,
    crc: u32,
    /// What counts of the other tables. They have no revisions, so they are read at the beginning.
    rows: Vec<u8>,
}

impl StateHash {
    pub(crate) fn begin(mvcc: &Mvcc, storage: &Storage) -> Result<StateHash, Error> {
        let all = RangeQuery { key: "\0".into(), range_end: "\0".into(), ..RangeQuery::default() };
        let (pages, mut rows) = (mvcc.range_pages(&all)?, Vec::new());
        for table in TABLES {
            storage.scan(table, &[]..&[], |key, value| {
                visit_row(table, key, Some(value), |part| rows.extend_from_slice(part));
                ControlFlow::Continue(())
            })?;
        }
        let crc = crc32c::crc32c(&pages.revision().to_be_bytes());
        Ok(StateHash { left: pages.count(), pages, crc, rows })
    }

    /// Adds one page of keys. Returns the hash if none is left.
    ///
    /// # Errors
    /// A value is damaged, or the revision was compacted since the beginning.
    pub(crate) fn step(&mut self) -> Result<Option<u32>, Error> {
        if self.left > 0 {
            let page = match self.pages.next_page_within(PAGE_KEYS, PAGE_BYTES)? {
                Some(page) => page,
                None => self.pages.next_page(LARGE_PAGE_KEYS)?,
            };
            self.crc = page.chunks.iter().fold(self.crc, |crc, chunk| crc32c_append(crc, chunk));
            self.left -= page.keys.max(1) as i64;
        }
        Ok((self.left <= 0).then(|| crc32c_append(self.crc, &self.rows)))
    }
}

/// Visits the parts of a row that count. A deleted row has no value.
///
/// Leaves out what healthy members of etcd may have stored differently, and so have brought along: the TTL of a
/// lease, which each has raised to its own minimum, a password that each has salted itself, and the revision of
/// authentication.
fn visit_row(table: Table, key: &[u8], value: Option<&[u8]>, mut visit: impl FnMut(&[u8])) {
    let kind = [table as u8, value.is_some().into()];
    let value = value.unwrap_or_default();
    let mut add = |value: &[u8]| [&kind[..], key, value].into_iter().for_each(&mut visit);
    match table {
        Table::Lease => add(&[]),
        Table::AuthUsers => {
            add(User::decode(value).unwrap_or_default().roles.join("\0").as_bytes())
        }
        Table::Auth if key == AUTH_REVISION.as_bytes() => {}
        _ => add(value),
    }
}
