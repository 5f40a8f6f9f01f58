//! Permission checks.

use bytes::Bytes;

use crate::{Identity, Refusal, Right, Store};

impl Store {
    /// Checks that a caller is an administrator. Users and roles may have changed since it authenticated.
    ///
    /// # Errors
    /// `UserEmpty` if the caller is not authenticated, `UserNotFound` if the user was deleted,
    /// `PermissionDenied`.
    pub fn check_admin(&self, caller: &Identity) -> Result<(), Refusal> {
        if !self.is_enabled {
            return Ok(());
        }
        if caller.user.is_empty() {
            return Err(Refusal::UserEmpty);
        }
        if self.account(&caller.user)?.is_admin() { Ok(()) } else { Err(Refusal::PermissionDenied) }
    }

    /// Checks that a caller is authenticated.
    ///
    /// # Errors
    /// `UserEmpty`.
    pub fn check_authenticated(&self, caller: &Identity) -> Result<(), Refusal> {
        if self.is_enabled && caller.is_anonymous() { Err(Refusal::UserEmpty) } else { Ok(()) }
    }

    /// Checks that a caller may access every key of a range. As in requests, an empty `range_end` means a
    /// single key, and one zero byte means no end.
    ///
    /// # Errors
    /// `UserEmpty` if the caller is not authenticated, `OldRevision` if users or roles have changed since it
    /// did, `PermissionDenied`, also if the user was deleted, and those of [`Store::check_keyspace`].
    pub fn check_keys(
        &self,
        caller: &Identity,
        right: Right,
        key: &[u8],
        range_end: &[u8],
    ) -> Result<(), Refusal> {
        if !self.is_enabled {
            return Ok(());
        }
        if caller.revision == 0 {
            return Err(Refusal::UserEmpty);
        }
        if caller.revision < self.revision {
            return Err(Refusal::OldRevision);
        }
        self.check_keyspace(caller)?;
        let account = self.users.get(&caller.user).ok_or(Refusal::PermissionDenied)?;
        let is_allowed = match account.keyspace() {
            Some(_) => account.access(&self.roles).has_both_ends(right, key, range_end),
            None => account.is_admin() || account.access(&self.roles).allows(right, key, range_end),
        };
        if is_allowed { Ok(()) } else { Err(Refusal::PermissionDenied) }
    }

    /// Like [`Store::check_keys`] for each key of a set. `first_from` returns its first key that is not less than the
    /// given one. It is called once for each permitted range that has keys, however many these are.
    ///
    /// # Errors
    /// Fails like [`Store::check_keys`], unless the set is empty.
    pub fn check_set(
        &self,
        caller: &Identity,
        right: Right,
        mut first_from: impl FnMut(&[u8]) -> Option<Bytes>,
    ) -> Result<(), Refusal> {
        let mut next = first_from(b"");
        while let Some(key) = next {
            self.check_keys(caller, right, &key, b"")?;
            // A key that is permitted outside any range shows that all keys are.
            let account = self.users.get(&caller.user);
            let range = account.and_then(|it| it.access(&self.roles).around(right, &key));
            next = range.and_then(|range| range.to.as_deref()).and_then(&mut first_from);
        }
        Ok(())
    }

    /// Checks that users and roles have not changed since a caller authenticated, so that it may get what was
    /// read meanwhile. Always succeeds for a caller that is not authenticated.
    ///
    /// # Errors
    /// `OldRevision`.
    pub fn check_unchanged(&self, caller: &Identity) -> Result<(), Refusal> {
        if caller.revision != 0 && caller.revision != self.revision {
            return Err(Refusal::OldRevision);
        }
        Ok(())
    }

    /// Checks that a caller may read a user: only administrators and the user itself may.
    ///
    /// # Errors
    /// Fails like [`Store::check_admin`].
    pub fn check_get_user(&self, caller: &Identity, name: &str) -> Result<(), Refusal> {
        let result = self.check_admin(caller);
        if caller.user == name { Ok(()) } else { result }
    }

    /// Checks that a caller may read a role: only administrators and users with the role may.
    ///
    /// # Errors
    /// Fails like [`Store::check_admin`].
    pub fn check_get_role(&self, caller: &Identity, role: &str) -> Result<(), Refusal> {
        let result = self.check_admin(caller);
        let is_held = self.users.get(&caller.user).is_some_and(|account| account.has_role(role));
        if is_held { Ok(()) } else { result }
    }

    /// The identity that a user has now, with its keyspace. It is for accounting only: a request must be permitted with
    /// the keyspace for which it was translated.
    pub fn identity_of(&self, user: &str) -> Identity {
        let keyspace = self.keyspace_of(user).unwrap_or_default().to_owned();
        Identity { user: user.to_owned(), revision: self.revision, keyspace }
    }

    /// The identity for commands of the member itself, which has all permissions.
    pub fn root(&self) -> Identity {
        match self.is_enabled {
            true => self.identity_of(crate::ROOT),
            false => Identity::anonymous(),
        }
    }
}
