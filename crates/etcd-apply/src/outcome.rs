//! The hashes of keys, leases and users that go into the running checksum.
//!
//! Members of different releases compare them. So what they cover, and the encoding of those rows, must not change
//! unless the checksum of etcd-raft gets a new tag.

use std::ops::ControlFlow;

use crc32c::crc32c_append;
use etcd_mvcc::{Mvcc, RangeQuery};
use etcd_proto::authpb::User;
use etcd_proto::leasepb::Lease;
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
            crc = add_row(crc, table, key, value.unwrap_or_default());
        }
    }
    crc
}

/// The hash of the current keys, the leases, the users and the roles. It leaves out what differs between good copies
/// of one revision, such as past revisions.
pub(crate) fn of_state(mvcc: &Mvcc, storage: &Storage) -> Result<u32, Error> {
    let all = RangeQuery { key: "\0".into(), range_end: "\0".into(), ..RangeQuery::default() };
    let mut pages = mvcc.range_pages(&all)?;
    let (mut crc, mut left) = (crc32c::crc32c(&pages.revision().to_be_bytes()), pages.count());
    while left > 0 {
        let page = match pages.next_page_within(PAGE_KEYS, PAGE_BYTES)? {
            Some(page) => page,
            None => pages.next_page(LARGE_PAGE_KEYS)?,
        };
        crc = page.chunks.iter().fold(crc, |crc, chunk| crc32c_append(crc, chunk));
        left -= page.keys.max(1) as i64;
    }
    for table in TABLES {
        storage.scan(table, &[]..&[], |key, value| {
            crc = add_row(crc, table, key, value);
            ControlFlow::Continue(())
        })?;
    }
    Ok(crc)
}

/// Leaves out what healthy members of etcd may have stored differently, and so have brought along: the remaining time of a
/// lease, a password that each has salted itself, and the revision of authentication.
fn add_row(crc: u32, table: Table, key: &[u8], value: &[u8]) -> u32 {
    let add = |value: &[u8]| [&[table as u8][..], key, value].into_iter().fold(crc, crc32c_append);
    match table {
        Table::Lease => add(&Lease::decode(value).map_or(0, |lease| lease.ttl).to_be_bytes()),
        Table::AuthUsers => {
            add(User::decode(value).unwrap_or_default().roles.join("\0").as_bytes())
        }
        Table::Auth if key == AUTH_REVISION.as_bytes() => crc,
        _ => add(value),
    }
}
