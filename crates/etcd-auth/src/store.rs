//! The replicated store of users, roles and keyspaces.

use std::ops::{ControlFlow, Range};
use std::sync::Arc;

use etcd_proto::authpb::{Role, User};
use etcd_proto::etcdserverpb::Keyspace;
use etcd_storage::{Batch, Storage, Table};
use prost::Message;

use crate::account::{Account, ROOT};
use crate::name_map::NameMap;
use crate::role_row::RoleRow;
use crate::{Error, Refusal, rows};

/// The revision of a new store.
const FIRST_REVISION: u64 = 1;
const ALL_ROWS: Range<&[u8]> = &[]..&[];
/// Without authentication, the clients of a keyspace would find none of their keys.
const HAS_KEYSPACES: Refusal =
    Refusal::KeyspaceRule("authentication cannot be disabled while a keyspace exists");

/// Users, roles and keyspaces. It is cheap to clone, and clones are independent.
///
/// A change is added to a batch and applied in memory at once, or refused without any effect. The result
/// depends only on the store and the request, so it is the same on every member.
#[derive(Clone, Default)]
pub struct Store {
    pub(crate) is_enabled: bool,
    pub(crate) revision: u64,
    /// The users by name.
    pub(crate) users: NameMap<Arc<Account>>,
    /// The roles by name. The role `root` need not exist here.
    pub(crate) roles: NameMap<Arc<RoleRow>>,
    /// The rows of keyspaces by prefix. Invariant: no prefix starts with another.
    pub(crate) keyspaces: NameMap<Arc<Keyspace>>,
    /// Invariant: how many of `users` have each keyspace, whose row may be missing. No count is zero.
    pub(crate) keyspace_users: NameMap<usize>,
    /// The stored keyspaces of users, with their ids, while they are [suspended](Store::suspend_keyspaces), by user.
    pub(crate) suspended_users: NameMap<(String, u64)>,
    /// The stored rows of keyspaces while they are suspended.
    pub(crate) suspended_keyspaces: NameMap<Arc<Keyspace>>,
    /// Shared with the earlier stores since the last change that could take a right away. It decides no outcome.
    era: Arc<()>,
}

impl std::fmt::Debug for Store {
    /// Prints how many users and roles there are, but no password hash.
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter
            .debug_struct("Store")
            .field("is_enabled", &self.is_enabled)
            .field("revision", &self.revision)
            .field("users", &self.users.len())
            .field("roles", &self.roles.len())
            .finish()
    }
}

impl Store {
    /// Loads the store. If the storage is new, writes the first revision, as etcd does at its first start.
    ///
    /// # Errors
    /// Fails if the storage fails, or with `Damaged` if a row cannot be decoded.
    pub fn open(storage: &Storage) -> Result<Store, Error> {
        let mut store = Store {
            is_enabled: rows::load_enabled(storage)?,
            revision: rows::load_revision(storage)?.unwrap_or(0),
            ..Store::default()
        };
        for user in load::<User>(storage, Table::AuthUsers, "authUsers", ALL_ROWS)? {
            let name = rows::name(&user.name, "authUsers")?;
            store.insert_account(name, user);
        }
        for role in load::<Role>(storage, Table::AuthRoles, "authRoles", ALL_ROWS)? {
            let name = rows::name(&role.name, "authRoles")?;
            store.roles.insert(name, Arc::new(RoleRow::new(role)));
        }
        let keyspace_rows = etcd_proto::KEYSPACE_ROWS..rows::KEYSPACE_ROWS_END;
        for keyspace in load::<Keyspace>(storage, Table::Cluster, "cluster", keyspace_rows)? {
            store.keyspaces.insert(keyspace.prefix.clone(), Arc::new(keyspace));
        }
        if store.revision == 0 {
            let mut batch = Batch::new();
            store.revision = FIRST_REVISION;
            rows::put_revision(&mut batch, store.revision);
            storage.commit(batch)?;
        }
        Ok(store)
    }

    /// Whether authentication is enabled.
    pub fn is_enabled(&self) -> bool {
        self.is_enabled
    }

    /// Whether anybody can get a token: authentication is enabled, and a user has a password.
    pub fn allows_logins(&self) -> bool {
        self.is_enabled && self.users.values().any(|user| user.has_password())
    }

    /// The revision. Every change increments it, except for enabling authentication, and changing only a keyspace's row.
    pub fn revision(&self) -> u64 {
        self.revision
    }

    /// Enables authentication. Has no effect if it is enabled already.
    ///
    /// # Errors
    /// `RootUserMissing` or `RootRoleMissing`, as nobody could disable it again.
    pub fn enable(&mut self, batch: &mut Batch) -> Result<(), Refusal> {
        if self.is_enabled {
            return Ok(());
        }
        let root = self.users.get(ROOT).ok_or(Refusal::RootUserMissing)?;
        if !root.is_admin() {
            return Err(Refusal::RootRoleMissing);
        }
        self.is_enabled = true;
        self.note_revocation();
        rows::put_enabled(batch, self.is_enabled);
        Ok(())
    }

    /// Disables authentication. Has no effect if it is disabled already.
    ///
    /// # Errors
    /// `KeyspaceRule` while a keyspace exists, also one without users.
    pub fn disable(&mut self, batch: &mut Batch) -> Result<(), Refusal> {
        if !self.is_enabled {
            return Ok(());
        }
        if self.has_keyspaces() {
            return Err(HAS_KEYSPACES);
        }
        self.is_enabled = false;
        rows::put_enabled(batch, self.is_enabled);
        self.increment_revision(batch);
        Ok(())
    }

    /// Notes a change after which somebody may lack a right that it had, or the password that it has logged in with.
    pub(crate) fn note_revocation(&mut self) {
        self.era = Arc::default();
    }

    /// Whether everybody is known to have all rights that it had in an earlier store.
    pub(crate) fn keeps_rights_of(&self, earlier: &Store) -> bool {
        Arc::ptr_eq(&self.era, &earlier.era)
    }

    pub(crate) fn increment_revision(&mut self, batch: &mut Batch) {
        self.revision += 1;
        rows::put_revision(batch, self.revision);
    }
}

fn load<T: Message + Default>(
    storage: &Storage,
    table: Table,
    name: &'static str,
    range: Range<&[u8]>,
) -> Result<Vec<T>, Error> {
    let mut loaded = Ok(Vec::new());
    storage.scan(table, range, |_, value| match (&mut loaded, rows::decode(value, name)) {
        (Ok(rows), Ok(row)) => {
            rows.push(row);
            ControlFlow::Continue(())
        }
        (_, Err(error)) => {
            loaded = Err(error);
            ControlFlow::Break(())
        }
        (Err(_), Ok(_)) => ControlFlow::Break(()),
    })?;
    loaded
}

#[cfg(test)]
#[path = "store_tests.rs"]
mod tests;
