//! Converts between the rows of the state and records.

use bytes::Bytes;
use etcd_proto::backuppb::Record;
use etcd_storage::{Batch, Table};
use prost::encoding::decode_varint;

use crate::Error;

/// The tables that a backup has. Members, alarms and the applied position belong to the old cluster.
pub(crate) const ARCHIVED: [Table; 7] = [
    Table::Key,
    Table::Meta,
    Table::Lease,
    Table::Auth,
    Table::AuthUsers,
    Table::AuthRoles,
    Table::Cluster,
];

/// The length of a put's row key. That of a tombstone has a `t` after it.
const PUT_KEY_LEN: usize = 17;
/// The protobuf tag of `KeyValue.key`, which is encoded first.
const KEY_TAG: u8 = 0x0a;

/// Adds the change that a record describes to `batch`.
///
/// # Errors
/// `Malformed` if the record is of no archived table.
pub fn restore_record(record: &Record, value: &[u8], batch: &mut Batch) -> Result<(), Error> {
    let table = ARCHIVED.into_iter().find(|table| *table as u32 == record.table);
    let key = put_key(record.revision, record.sub_revision);
    match (table.ok_or(Error::Malformed("the table of a record"))?, record.is_delete) {
        (Table::Key, false) => batch.put(Table::Key, &key, value),
        (Table::Key, true) => batch.put(Table::Key, &[&key[..], b"t"].concat(), value),
        (table, false) => batch.put(table, &record.key, value),
        (table, true) => batch.delete(table, &record.key),
    }
    Ok(())
}

pub(crate) fn put_key(revision: i64, sub_revision: i64) -> [u8; PUT_KEY_LEN] {
    let mut key = [b'_'; PUT_KEY_LEN];
    key[..8].copy_from_slice(&revision.to_be_bytes());
    key[9..].copy_from_slice(&sub_revision.to_be_bytes());
    key
}

pub(crate) fn record_of(table: Table, key: &[u8], value: &[u8]) -> Result<Record, Error> {
    let record = match table {
        Table::Key => key_record(key, value).ok_or(Error::Malformed("a revision"))?,
        _ => Record { key: Bytes::copy_from_slice(key), ..Record::default() },
    };
    Ok(Record { table: table as u32, ..record })
}

fn key_record(row_key: &[u8], value: &[u8]) -> Option<Record> {
    let number = |at| Some(i64::from_be_bytes(*row_key.get(at..)?.first_chunk()?));
    // The row that bumps the revision of a snapshot has no key.
    let mut rest = value.strip_prefix(&[KEY_TAG]).unwrap_or(&[0]);
    let len = usize::try_from(decode_varint(&mut rest).ok()?).ok()?;
    Some(Record {
        key: Bytes::copy_from_slice(rest.get(..len)?),
        is_delete: row_key.len() > PUT_KEY_LEN,
        revision: number(0)?,
        sub_revision: number(9)?,
        ..Record::default()
    })
}
