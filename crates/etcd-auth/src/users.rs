//! Commands and queries on users.

use std::sync::Arc;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use bytes::Bytes;
use etcd_proto::authpb::{User, UserAddOptions};
use etcd_proto::etcdserverpb::{
    AuthUserAddRequest, AuthUserChangePasswordRequest, AuthUserGrantRoleRequest,
    AuthUserRevokeRoleRequest,
};
use etcd_storage::Batch;

use crate::account::{Account, ROOT};
use crate::{Refusal, Store, rows};

impl Store {
    /// Adds a user. The request has the hash of the password.
    ///
    /// # Errors
    /// `UserEmpty`, `UserExists`, or `NoPasswordUser` if the hash is not base64.
    pub fn add_user(
        &mut self,
        request: &AuthUserAddRequest,
        batch: &mut Batch,
    ) -> Result<(), Refusal> {
        if request.name.is_empty() {
            return Err(Refusal::UserEmpty);
        }
        if self.users.contains_key(&request.name) {
            return Err(Refusal::UserExists);
        }
        let options = request.options.unwrap_or(UserAddOptions { no_password: false });
        let password = match options.no_password {
            true => Bytes::new(),
            false => decode_hash(&request.hashed_password)?,
        };
        let name = request.name.clone().into();
        let user = User { name, password, options: Some(options), ..User::default() };
        self.put_user(user, batch);
        self.increment_revision(batch);
        Ok(())
    }

    /// Deletes a user. Its keyspace stays.
    ///
    /// # Errors
    /// `InvalidManagement` for `root` while authentication is enabled, `UserNotFound`.
    pub fn delete_user(&mut self, name: &str, batch: &mut Batch) -> Result<(), Refusal> {
        if self.is_enabled && name == ROOT {
            return Err(Refusal::InvalidManagement);
        }
        let account = self.users.remove(name).ok_or(Refusal::UserNotFound)?;
        self.uncount_keyspace_user(&account);
        if let Some(prefix) = account.keyspace()
            && !self.keyspace_users.contains_key(prefix)
        {
            self.reserve_keyspace(prefix, name, batch);
        }
        self.suspended_users.remove(name);
        rows::delete_user(batch, name);
        self.note_revocation();
        self.increment_revision(batch);
        Ok(())
    }

    /// Sets the password hash of a user. With an empty hash no password is accepted. A user that was created
    /// without a password keeps none.
    ///
    /// # Errors
    /// `UserNotFound`, or `NoPasswordUser` if the hash is not base64.
    pub fn change_password(
        &mut self,
        request: &AuthUserChangePasswordRequest,
        batch: &mut Batch,
    ) -> Result<(), Refusal> {
        let account = self.account(&request.name)?;
        let password = match account.has_password() {
            true => decode_hash(&request.hashed_password)?,
            false => Bytes::new(),
        };
        let is_new = password != account.row.password;
        let user = User { password, ..account.row.clone() };
        if is_new {
            self.note_revocation();
        }
        self.put_user(user, batch);
        self.increment_revision(batch);
        Ok(())
    }

    /// Grants a role to a user. Has no effect if the user has it already.
    ///
    /// # Errors
    /// `UserNotFound`; `RoleNotFound`, except for the role `root`, which need not exist; `KeyspaceRule` for a user
    /// with a keyspace.
    pub fn grant_role(
        &mut self,
        request: &AuthUserGrantRoleRequest,
        batch: &mut Batch,
    ) -> Result<(), Refusal> {
        let account = self.account(&request.user)?;
        if request.role != ROOT && !self.roles.contains_key(&request.role) {
            return Err(Refusal::RoleNotFound);
        }
        if account.keyspace().is_some() {
            return Err(Refusal::KeyspaceRule("a user with a keyspace cannot have a role"));
        }
        let mut user = account.row.clone();
        match user.roles.binary_search(&request.role) {
            Ok(_) => return Ok(()),
            Err(at) => user.roles.insert(at, request.role.clone()),
        }
        self.put_user(user, batch);
        self.increment_revision(batch);
        Ok(())
    }

    /// Revokes a role from a user.
    ///
    /// # Errors
    /// `InvalidManagement` for the role `root` of `root` while authentication is enabled, `UserNotFound`,
    /// `RoleNotGranted`.
    pub fn revoke_role(
        &mut self,
        request: &AuthUserRevokeRoleRequest,
        batch: &mut Batch,
    ) -> Result<(), Refusal> {
        if self.is_enabled && request.name == ROOT && request.role == ROOT {
            return Err(Refusal::InvalidManagement);
        }
        let mut user = self.account(&request.name)?.row.clone();
        let held = user.roles.len();
        user.roles.retain(|role| *role != request.role);
        if user.roles.len() == held {
            return Err(Refusal::RoleNotGranted);
        }
        self.note_revocation();
        self.put_user(user, batch);
        self.increment_revision(batch);
        Ok(())
    }

    /// The roles of a user, sorted.
    ///
    /// # Errors
    /// `UserNotFound`.
    pub fn roles_of(&self, name: &str) -> Result<Vec<String>, Refusal> {
        Ok(self.account(name)?.row.roles.clone())
    }

    /// The names of all users, sorted.
    pub fn user_names(&self) -> Vec<String> {
        self.users.keys().cloned().collect()
    }

    /// Whether a user exists, and was added without a password.
    pub fn lacks_password(&self, name: &str) -> bool {
        self.users.get(name).is_some_and(|account| !account.has_password())
    }

    /// The password hash of a user; empty if it has no password, and `None` for an unknown user.
    pub fn password_hash(&self, name: &str) -> Option<&Bytes> {
        self.users.get(name).map(|account| &account.row.password)
    }

    /// Checks that a user can log in with a password.
    ///
    /// # Errors
    /// `NotEnabled`, `AuthFailed` for an unknown user, `NoPasswordUser`.
    pub fn check_login(&self, name: &str) -> Result<(), Refusal> {
        if !self.is_enabled {
            return Err(Refusal::NotEnabled);
        }
        let account = self.users.get(name).ok_or(Refusal::AuthFailed)?;
        if account.has_password() { Ok(()) } else { Err(Refusal::NoPasswordUser) }
    }

    /// Whether a user exists in both stores with the same password hash. Hashes are salted, so a user that was
    /// deleted and added again differs even with the same password.
    pub(crate) fn has_same_password(&self, other: &Store, name: &str) -> bool {
        self.password_hash(name).is_some_and(|hash| other.password_hash(name) == Some(hash))
    }

    pub(crate) fn account(&self, name: &str) -> Result<&Arc<Account>, Refusal> {
        self.users.get(name).ok_or(Refusal::UserNotFound)
    }

    pub(crate) fn put_user(&mut self, user: User, batch: &mut Batch) {
        rows::put_user(batch, &user);
        let name = String::from_utf8(user.name.to_vec()).expect("names are UTF-8");
        self.suspended_users.remove(&name);
        self.insert_account(name, user);
    }

    /// Adds or replaces a user in memory.
    pub(crate) fn insert_account(&mut self, name: String, user: User) {
        if let Some(replaced) = self.users.get(&name).cloned() {
            self.uncount_keyspace_user(&replaced);
        }
        let account = Account::new(user);
        if let Some(prefix) = account.keyspace() {
            let others = self.keyspace_users.get(prefix).copied().unwrap_or(0);
            self.keyspace_users.insert(prefix.to_owned(), others + 1);
        }
        self.users.insert(name, account);
    }

    fn uncount_keyspace_user(&mut self, account: &Account) {
        if let Some(prefix) = account.keyspace()
            && let Some(count @ 2..) = self.keyspace_users.remove(prefix)
        {
            self.keyspace_users.insert(prefix.to_owned(), count - 1);
        }
    }
}

/// Decodes the password hash of a command. The error is the one that etcd returns.
fn decode_hash(hash: &str) -> Result<Bytes, Refusal> {
    let bytes = BASE64_STANDARD.decode(hash).map_err(|_| Refusal::NoPasswordUser)?;
    Ok(bytes.into())
}
