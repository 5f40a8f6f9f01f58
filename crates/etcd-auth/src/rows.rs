//! The stored rows. Without keyspaces, they are byte for byte those of etcd's buckets `auth`, `authUsers` and
//! `authRoles`.

use etcd_proto::KEYSPACE_ROWS;
use etcd_proto::authpb::User;
use etcd_proto::etcdserverpb::Keyspace;
use etcd_storage::{Batch, Storage, Table};
use prost::Message;

use crate::Error;
use crate::role_row::RoleRow;

const ENABLED: &[u8] = b"authEnabled";
const REVISION: &[u8] = b"authRevision";
/// The first key after those that start with [`KEYSPACE_ROWS`].
pub const KEYSPACE_ROWS_END: &[u8] = b"keyspace0";

pub(crate) fn load_enabled(storage: &Storage) -> Result<bool, Error> {
    match storage.get(Table::Auth, ENABLED)?.as_deref() {
        None | Some([0]) => Ok(false),
        Some([1]) => Ok(true),
        Some(_) => Err(damaged("auth", "authEnabled is neither 0 nor 1")),
    }
}

pub(crate) fn put_enabled(batch: &mut Batch, is_enabled: bool) {
    batch.put(Table::Auth, ENABLED, &[u8::from(is_enabled)]);
}

/// The stored revision. `None` if the storage is new.
pub(crate) fn load_revision(storage: &Storage) -> Result<Option<u64>, Error> {
    let Some(bytes) = storage.get(Table::Auth, REVISION)? else { return Ok(None) };
    match <[u8; 8]>::try_from(&bytes[..]) {
        Ok(bytes) => Ok(Some(u64::from_be_bytes(bytes))),
        Err(_) => Err(damaged("auth", "authRevision is not eight bytes long")),
    }
}

pub(crate) fn put_revision(batch: &mut Batch, revision: u64) {
    batch.put(Table::Auth, REVISION, &revision.to_be_bytes());
}

pub(crate) fn put_user(batch: &mut Batch, user: &User) {
    batch.put(Table::AuthUsers, &user.name, &user.encode_to_vec());
}

pub(crate) fn delete_user(batch: &mut Batch, name: &str) {
    batch.delete(Table::AuthUsers, name.as_bytes());
}

pub(crate) fn put_role(batch: &mut Batch, name: &str, role: &RoleRow) {
    batch.put(Table::AuthRoles, name.as_bytes(), role.bytes());
}

pub(crate) fn delete_role(batch: &mut Batch, name: &str) {
    batch.delete(Table::AuthRoles, name.as_bytes());
}

pub(crate) fn put_keyspace(batch: &mut Batch, keyspace: &Keyspace) {
    batch.put(Table::Cluster, &keyspace_key(&keyspace.prefix), &keyspace.encode_to_vec());
}

pub(crate) fn delete_keyspace(batch: &mut Batch, prefix: &str) {
    batch.delete(Table::Cluster, &keyspace_key(prefix));
}

fn keyspace_key(prefix: &str) -> Vec<u8> {
    [KEYSPACE_ROWS, prefix.as_bytes()].concat()
}

/// Decodes the value of a row. The error does not contain the value, which may be secret.
pub(crate) fn decode<M: Message + Default>(value: &[u8], table: &'static str) -> Result<M, Error> {
    M::decode(value).map_err(|error| damaged(table, &error.to_string()))
}

/// Decodes a name. Names were valid UTF-8 when they were stored.
pub(crate) fn name(bytes: &[u8], table: &'static str) -> Result<String, Error> {
    String::from_utf8(bytes.to_vec()).map_err(|_| damaged(table, "a name is not UTF-8"))
}

fn damaged(table: &'static str, reason: &str) -> Error {
    Error::Damaged { table, reason: reason.to_owned() }
}
