//! Whether a state demands authentication.

use etcd_proto::backuppb::Record;
use etcd_storage::{Storage, Table};

use crate::Error;

/// The row of etcd's bucket `auth`, and its value while authentication is on.
const KEY: &[u8] = b"authEnabled";
const ON: &[u8] = &[1];
const REVISION: &[u8] = b"authRevision";

/// Whether it is on, and the revision of the users and roles. May block.
pub(crate) fn read(storage: &Storage) -> Result<(bool, u64), Error> {
    let revision = storage.get(Table::Auth, REVISION)?.and_then(|row| row.first_chunk().copied());
    let is_on = storage.get(Table::Auth, KEY)?.as_deref() == Some(ON);
    Ok((is_on, revision.map_or(0, u64::from_be_bytes)))
}

/// Whether a record turns it on or off; `None` for any other record.
pub(crate) fn switch(record: &Record, value: &[u8]) -> Option<bool> {
    (record.table == Table::Auth as u32 && record.key == KEY).then_some(value == ON)
}
