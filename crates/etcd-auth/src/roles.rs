//! Commands and queries on roles and their permissions.

use std::sync::Arc;

use bytes::Bytes;
use etcd_proto::authpb::permission::Type;
use etcd_proto::authpb::{Permission, Role, User};
use etcd_proto::etcdserverpb::{AuthRoleGrantPermissionRequest, AuthRoleRevokePermissionRequest};
use etcd_storage::Batch;

use crate::access::exceeds;
use crate::account::{Account, ROOT};
use crate::role_row::RoleRow;
use crate::{Refusal, Store, rows};

impl Store {
    /// Adds a role without permissions.
    ///
    /// # Errors
    /// `RoleEmpty`, `RoleExists`.
    pub fn add_role(&mut self, name: &str, batch: &mut Batch) -> Result<(), Refusal> {
        if name.is_empty() {
            return Err(Refusal::RoleEmpty);
        }
        if self.roles.contains_key(name) {
            return Err(Refusal::RoleExists);
        }
        let role = Role { name: name.to_owned().into(), key_permission: Vec::new() };
        self.put_role(name, RoleRow::new(role), batch);
        self.increment_revision(batch);
        Ok(())
    }

    /// Deletes a role, and revokes it from all users.
    ///
    /// # Errors
    /// `InvalidManagement` for `root` while authentication is enabled, `RoleNotFound`.
    pub fn delete_role(&mut self, name: &str, batch: &mut Batch) -> Result<(), Refusal> {
        if self.is_enabled && name == ROOT {
            return Err(Refusal::InvalidManagement);
        }
        self.roles.remove(name).ok_or(Refusal::RoleNotFound)?;
        rows::delete_role(batch, name);
        let holders: Vec<User> = self.holders(name).map(|account| account.row.clone()).collect();
        for mut user in holders {
            user.roles.retain(|role| role != name);
            self.put_user(user, batch);
            self.note_revocation();
        }
        self.increment_revision(batch);
        Ok(())
    }

    /// Grants a permission to a role, or changes the type of an existing one.
    ///
    /// As in etcd, only the first permission with the same start key is found. So a later one is added a
    /// second time instead of changed. This must stay, as members of all releases execute the same
    /// commands and must store the same rows. The proposer of a grant checks the result with
    /// [`Store::has_granted`].
    ///
    /// # Errors
    /// `PermissionNotGiven`, `InvalidManagement` for an invalid range, `RoleNotFound`.
    pub fn grant_permission(
        &mut self,
        request: &AuthRoleGrantPermissionRequest,
        batch: &mut Batch,
    ) -> Result<(), Refusal> {
        let permission = request.perm.as_ref().ok_or(Refusal::PermissionNotGiven)?;
        if !is_valid_range(&permission.key, &permission.range_end) {
            return Err(Refusal::InvalidManagement);
        }
        let role = self.role(&request.name)?;
        let (positions, mut sharing) = role.starting_at(&permission.key);
        let mut is_revocation = false;
        match sharing.first_mut() {
            Some(held) if held.range_end == permission.range_end => {
                is_revocation = exceeds(held, permission);
                held.perm_type = permission.perm_type;
            }
            _ => sharing.push(permission.clone()),
        }
        let role = role.replacing(positions, &sharing);
        if is_revocation {
            self.note_revocation();
        }
        self.change_role(&request.name, role, batch);
        Ok(())
    }

    /// Whether a grant would change the type of a permission that shares its start key with another one. What that grant
    /// stores depends on their order, which can differ between the members of a cluster that came from etcd.
    pub fn grant_depends_on_order(&self, role: &str, permission: &Permission) -> bool {
        let Ok(role) = self.role(role) else { return false };
        let (_, sharing) = role.starting_at(&permission.key);
        is_valid_range(&permission.key, &permission.range_end)
            && sharing.len() > 1
            && sharing.iter().any(|held| {
                held.range_end == permission.range_end && held.perm_type != permission.perm_type
            })
    }

    /// Whether a role has exactly this permission, and none on the same range that grants more. If
    /// it had both, its users would have the rights of both.
    pub fn has_granted(&self, role: &str, permission: &Permission) -> bool {
        let Ok(role) = self.role(role) else { return false };
        let (_, sharing) = role.starting_at(&permission.key);
        let mut on_range = sharing.iter().filter(|held| held.range_end == permission.range_end);
        sharing.contains(permission) && !on_range.any(|held| exceeds(held, permission))
    }

    /// Revokes a permission from a role.
    ///
    /// # Errors
    /// `RoleNotFound`, `PermissionNotGranted` if no permission has exactly this range.
    pub fn revoke_permission(
        &mut self,
        request: &AuthRoleRevokePermissionRequest,
        batch: &mut Batch,
    ) -> Result<(), Refusal> {
        let role = self.role(&request.role)?;
        let (positions, mut sharing) = role.starting_at(&request.key);
        sharing.retain(|held| held.range_end != request.range_end);
        if sharing.len() == positions.len() {
            return Err(Refusal::PermissionNotGranted);
        }
        let role = role.replacing(positions, &sharing);
        self.note_revocation();
        self.change_role(&request.role, role, batch);
        Ok(())
    }

    /// The permissions of a role, sorted by key. The role `root` always has one for all keys.
    ///
    /// # Errors
    /// `RoleNotFound`.
    pub fn permissions_of(&self, name: &str) -> Result<Vec<Permission>, Refusal> {
        let role = self.role(name)?;
        if name == ROOT {
            let perm_type = Type::Readwrite as i32;
            let range_end = Bytes::from_static(&[0]);
            return Ok(vec![Permission { perm_type, key: Bytes::new(), range_end }]);
        }
        Ok(role.permissions().collect())
    }

    /// The names of all roles, sorted.
    pub fn role_names(&self) -> Vec<String> {
        self.roles.keys().cloned().collect()
    }

    fn role(&self, name: &str) -> Result<&RoleRow, Refusal> {
        self.roles.get(name).map(|role| &**role).ok_or(Refusal::RoleNotFound)
    }

    fn holders<'s>(&'s self, role: &'s str) -> impl Iterator<Item = &'s Arc<Account>> {
        self.users.values().filter(move |account| account.has_role(role))
    }

    fn put_role(&mut self, name: &str, role: RoleRow, batch: &mut Batch) {
        rows::put_role(batch, name, &role);
        self.roles.insert(name.to_owned(), Arc::new(role));
    }

    /// Stores a role whose permissions have changed, and discards the derived access of its users.
    fn change_role(&mut self, name: &str, role: RoleRow, batch: &mut Batch) {
        self.put_role(name, role, batch);
        let holders = self.users.iter().filter(|(_, account)| account.has_role(name));
        for (user, account) in Vec::from_iter(holders.cloned()) {
            self.users.insert(user, account.without_access());
        }
        self.increment_revision(batch);
    }
}

/// Whether a permission can have this range: it must have a key and must not be empty.
fn is_valid_range(key: &[u8], range_end: &[u8]) -> bool {
    !key.is_empty() && (range_end.is_empty() || range_end == [0] || key < range_end)
}
