//! The hashes of keys, leases and users that go into the running checksum.
//!
//! Members of different releases compare them. So what they cover, and the encoding of those rows, must not change
//! unless the checksum of etcd-raft gets a new tag.

use std::ops::ControlFlow;

use crc32c::crc32c_append;
use etcd_mvcc::{LiveChecksum, Mvcc};
use etcd_proto::authpb::User;
use etcd_storage::{Batch, BatchPosition, Storage, Table, TableId};
use prost::Message as _;

use crate::Error;
use crate::buckets::AUTH_REVISION;

/// The tables that count beside the keys. Others depend on batches or on the member's flags, or are Raft's own.
const TABLES: [Table; 4] = [Table::Lease, Table::Auth, Table::AuthUsers, Table::AuthRoles];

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
    keys: LiveChecksum,
    /// What counts of the other tables. They have no revisions, so they are read at the beginning.
    rows: Vec<u8>,
}

impl StateHash {
    pub(crate) fn begin(mvcc: &Mvcc, storage: &Storage) -> Result<StateHash, Error> {
        let mut rows = Vec::new();
        for table in TABLES {
            storage.scan(table, &[]..&[], |key, value| {
                visit_row(table, key, Some(value), |part| rows.extend_from_slice(part));
                ControlFlow::Continue(())
            })?;
        }
        Ok(StateHash { keys: mvcc.live_checksum(), rows })
    }

    /// Adds some of the keys. Returns the hash if none is left.
    ///
    /// # Errors
    /// The state is damaged, or the revision was compacted since the beginning.
    pub(crate) fn step(&mut self) -> Result<Option<u32>, Error> {
        Ok(self.keys.step()?.map(|crc| crc32c_append(crc, &self.rows)))
    }
}

/// Visits the parts of a row that count. A deleted row has no value.
///
/// Leaves out what healthy members of etcd may have stored differently, and so have brought along: the TTL of a
/// lease, which each has raised to its own minimum, a password that each has salted itself, the order of a role's
/// permissions, which each has sorted with an unstable sort, and the revision of authentication.
fn visit_row(table: Table, key: &[u8], value: Option<&[u8]>, mut visit: impl FnMut(&[u8])) {
    let kind = [table as u8, value.is_some().into()];
    let value = value.unwrap_or_default();
    let mut add = |value: &[u8]| [&kind[..], key, value].into_iter().for_each(&mut visit);
    match table {
        Table::Lease => add(&[]),
        Table::AuthUsers => {
            add(User::decode(value).unwrap_or_default().roles.join("\0").as_bytes())
        }
        Table::AuthRoles => add(&etcd_auth::encode_rights(value)),
        Table::Auth if key == AUTH_REVISION.as_bytes() => {}
        _ => add(value),
    }
}
