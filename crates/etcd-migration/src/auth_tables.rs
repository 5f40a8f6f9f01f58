//! The users, roles and limits of a state, and whether it demands authentication.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use bytes::Bytes;
use etcd_apply::{LIMITS_KEY, RULES_KEY};
use etcd_auth::Store;
use etcd_proto::KEYSPACE_ROWS;
use etcd_proto::authpb::User;
use etcd_recovery::{AuthState, UsersHash};
use etcd_storage::{Batch, Storage, Table};
use prost::Message as _;

use crate::Error;

const TABLES: [Table; 3] = [Table::Auth, Table::AuthUsers, Table::AuthRoles];
/// The limits of tenants, and their rules, without which the users' keyspaces would not count.
const TENANT_ROWS: [(Table, &[u8]); 3] =
    [(Table::Cluster, LIMITS_KEY), (Table::Cluster, RULES_KEY), (Table::Meta, RULES_KEY)];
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

/// All rows of the tables of authentication, and the limits and rules of tenants. A member holds as much in memory.
///
/// The rows of keyspaces are not among them. They stay with the keys, so a keyspace is closed in a state from before it.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct AuthTables {
    /// In the order of [`TABLES`].
    rows: [BTreeMap<Bytes, Bytes>; 3],
    /// In the order of [`TENANT_ROWS`].
    tenant_rows: [Option<Bytes>; 3],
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
        if let Some(at) = TENANT_ROWS.iter().position(|it| (it.0 as u32, it.1) == (table, key)) {
            self.tenant_rows[at] = value.map(Bytes::copy_from_slice);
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

    /// Replaces the tables and the limits of a state. Returns the keyspaces whose users find them closed then.
    ///
    /// # Errors
    /// The state cannot be read or written.
    pub fn save(&self, storage: &Storage) -> Result<BTreeSet<String>, Error> {
        let mut batch = Batch::new();
        let closed = self.drop_keyspaces_of_others(&load_store(storage)?, &mut batch);
        for ((table, key), row) in TENANT_ROWS.into_iter().zip(&self.tenant_rows) {
            match row {
                Some(row) => batch.put(table, key, row),
                None => batch.delete(table, key),
            }
        }
        for (table, rows) in TABLES.into_iter().zip(&self.rows) {
            batch.delete_range(table, &[]..&[]);
            rows.iter().for_each(|(key, value)| batch.put(table, key, value));
        }
        storage.commit(batch)?;
        Ok(closed)
    }

    /// Drops the rows of the keyspaces whose prefix had another tenant in the `restored` state, so that they count as closed.
    /// Returns the prefixes whose users find them closed.
    fn drop_keyspaces_of_others(&self, restored: &Store, batch: &mut Batch) -> BTreeSet<String> {
        let [_, users, _] = &self.rows;
        let users = users.values().filter_map(|row| User::decode(&row[..]).ok());
        let mut closed = BTreeSet::new();
        for user in users.filter(|user| !user.keyspace.is_empty()) {
            let own = restored.keyspace(&user.keyspace).filter(|it| it.id == user.keyspace_id);
            if own.is_none() {
                batch.delete(Table::Cluster, &[KEYSPACE_ROWS, user.keyspace.as_bytes()].concat());
            }
            if !own.is_some_and(|it| it.is_open) {
                closed.insert(user.keyspace);
            }
        }
        closed
    }
}

/// The users, roles and keyspaces of a state.
pub(crate) fn load_store(storage: &Storage) -> Result<Store, Error> {
    Store::open(storage).map_err(|error| Error::data(Path::new("the state"), error.to_string()))
}
