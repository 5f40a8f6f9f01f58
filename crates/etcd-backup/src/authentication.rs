//! Whether a state demands authentication.

use std::ops::ControlFlow;

use etcd_proto::backuppb::Record;
use etcd_recovery::UsersHash;
use etcd_storage::{Storage, Table};
use parking_lot::Mutex;

use crate::Error;
use crate::format::state::TimelineState;

/// The row of etcd's bucket `auth`, and its value while authentication is on.
const KEY: &[u8] = b"authEnabled";
const ON: &[u8] = &[1];
const REVISION: &[u8] = b"authRevision";

/// Notes in each upload how far the state restricts access. It reads the users and roles only when they have changed.
#[derive(Default)]
pub(crate) struct AuthRecorder {
    /// The last auth revision, with its hash.
    known: Mutex<Option<(u64, UsersHash)>>,
}

impl AuthRecorder {
    /// May block.
    pub(crate) fn record(&self, storage: &Storage, state: &mut TimelineState) -> Result<(), Error> {
        let row = storage.get(Table::Auth, REVISION)?.and_then(|row| row.first_chunk().copied());
        state.auth_revision = row.map_or(0, u64::from_be_bytes);
        state.has_authentication = storage.get(Table::Auth, KEY)?.as_deref() == Some(ON);
        state.users_hash = None;
        if state.has_authentication {
            let known = self.known.lock().filter(|(revision, _)| *revision == state.auth_revision);
            // The rows are read after their revision, so the next upload notices a change in between.
            let hash = known.map_or_else(|| users_hash(storage), |(_, hash)| Ok(hash))?;
            *self.known.lock() = Some((state.auth_revision, hash));
            state.users_hash = Some(hash.0);
        }
        Ok(())
    }
}

fn users_hash(storage: &Storage) -> Result<UsersHash, Error> {
    let mut hash = UsersHash::default();
    for table in [Table::AuthUsers, Table::AuthRoles] {
        storage.scan(table, &[]..&[], |_, row| {
            hash = hash.with(row);
            ControlFlow::Continue(())
        })?;
    }
    Ok(hash)
}

/// Whether a record turns it on or off; `None` for any other record.
pub(crate) fn switch(record: &Record, value: &[u8]) -> Option<bool> {
    (record.table == Table::Auth as u32 && record.key == KEY).then_some(value == ON)
}
