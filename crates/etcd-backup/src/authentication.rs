//! Whether a state demands authentication.

use etcd_proto::backuppb::Record;
use etcd_storage::{Storage, Table};

use crate::Error;

/// The row of etcd's bucket `auth`, and its value while authentication is on.
const KEY: &[u8] = b"authEnabled";
const ON: &[u8] = &[1];

/// May block.
pub(crate) fn is_on(storage: &Storage) -> Result<bool, Error> {
    Ok(storage.get(Table::Auth, KEY)?.as_deref() == Some(ON))
}

/// Whether a record turns it on or off; `None` for any other record.
pub(crate) fn switch(record: &Record, value: &[u8]) -> Option<bool> {
    (record.table == Table::Auth as u32 && record.key == KEY).then_some(value == ON)
}
