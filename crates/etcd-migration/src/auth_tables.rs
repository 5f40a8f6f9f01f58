//! The users, roles and limits of a state, and whether it demands authentication.

use std::collections::BTreeMap;

use bytes::Bytes;
use etcd_apply::LIMITS_KEY;
use etcd_proto::authpb::User;
use etcd_recovery::{AuthState, UsersHash};
use etcd_storage::{Batch, Table};
use prost::Message as _;

const TABLES: [Table; 3] = [Table::Auth, Table::AuthUsers, Table::AuthRoles];
/// The rows of [`Table::Auth`].
const ENABLED: &[u8] = b"authEnabled";
const REVISION: &[u8] = b"authRevision";
/// The user that authentication needs, and its role.
pub(crate) const ROOT: &str = "root";

/// How far a state restricts access. `get` returns a row of its [`Table::Auth`].
pub(crate) fn auth_state(
    get: impl Fn(&[u8]) -> Option<Bytes>,
    users: Option<UsersHash>,
) -> AuthState {
    let revision = get(REVISION).and_then(|row| row.first_chunk().copied());
    AuthState {
        is_enabled: get(ENABLED).is_some_and(|row| row[..] == [1]),
        revision: revision.map_or(0, u64::from_be_bytes),
        users,
    }
}

/// All rows of the tables of authentication, and the limits of tenants. A member holds as much in memory.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct AuthTables {
    /// In the order of [`TABLES`].
    rows: [BTreeMap<Bytes, Bytes>; 3],
    limits: Option<Bytes>,
}

impl std::fmt::Debug for AuthTables {
    /// Prints no password hash.
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_tuple("AuthTables").field(&self.state()).finish()
    }
}

impl AuthTables {
    /// Puts a row of the [`Table`] with this number, or deletes it with `None`. Ignores all other rows.
    pub fn set(&mut self, table: u32, key: &[u8], value: Option<&[u8]>) {
        if table == Table::Cluster as u32 && key == LIMITS_KEY {
            self.limits = value.map(Bytes::copy_from_slice);
        }
        let Some(at) = TABLES.iter().position(|it| *it as u32 == table) else { return };
        match value.map(Bytes::copy_from_slice) {
            Some(value) => self.rows[at].insert(Bytes::copy_from_slice(key), value),
            None => self.rows[at].remove(key),
        };
    }

    /// How far they restrict access.
    pub fn state(&self) -> AuthState {
        let [auth, users, roles] = &self.rows;
        let rows = users.values().chain(roles.values());
        let hash = rows.fold(UsersHash::default(), |hash, row| hash.with(row));
        auth_state(|key| auth.get(key).cloned(), Some(hash))
    }

    /// Turns authentication on, unless no user could manage it.
    pub fn enable(&mut self) {
        let [_, users, _] = &self.rows;
        let root = users.get(ROOT.as_bytes()).and_then(|row| User::decode(&row[..]).ok());
        if root.is_some_and(|user| user.roles.iter().any(|role| role == ROOT)) {
            self.set(Table::Auth as u32, ENABLED, Some(&[1]));
        }
    }

    /// Replaces the tables and the limits of a state.
    pub fn save(&self, batch: &mut Batch) {
        match &self.limits {
            Some(limits) => batch.put(Table::Cluster, LIMITS_KEY, limits),
            None => batch.delete(Table::Cluster, LIMITS_KEY),
        }
        for (table, rows) in TABLES.into_iter().zip(&self.rows) {
            batch.delete_range(table, &[]..&[]);
            rows.iter().for_each(|(key, value)| batch.put(table, key, value));
        }
    }
}
