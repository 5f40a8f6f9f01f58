//! Permission checks of requests that need no log entry.

use bytes::Bytes;
use etcd_auth::{Identity, Right};
use etcd_proto::etcdserverpb::TxnRequest;

use crate::command::permission_checks::PermissionChecks;
use crate::{Refusal, Views};

/// All checks pass while authentication is disabled. They use the committed users and roles.
impl Views {
    /// Checks that a caller may read a range.
    ///
    /// # Errors
    /// Fails like [`etcd_auth::Store::check_keys`].
    pub fn check_range(
        &self,
        caller: &Identity,
        key: &[u8],
        range_end: &[u8],
    ) -> Result<(), Refusal> {
        self.check(caller, |checks| checks.range(key, range_end))
    }

    /// Checks that a caller may execute both branches of a transaction.
    ///
    /// # Errors
    /// Fails like [`Views::check_range`].
    pub fn check_txn(&self, caller: &Identity, txn: &TxnRequest) -> Result<(), Refusal> {
        self.check(caller, |checks| checks.txn(txn))
    }

    /// Checks that a caller may renew a lease: it must be allowed to write all its keys, or be an
    /// administrator.
    ///
    /// # Errors
    /// Fails like [`Views::check_range`].
    pub fn check_renewal(&self, caller: &Identity, lease: i64) -> Result<(), Refusal> {
        self.check(caller, |checks| checks.write_leased(lease))
    }

    /// Checks that a caller may see the `keys` of a lease: it must be allowed to read all of them,
    /// or be an administrator.
    ///
    /// # Errors
    /// Fails like [`Views::check_range`].
    pub fn check_lease_keys(&self, caller: &Identity, keys: &[Bytes]) -> Result<(), Refusal> {
        let store = self.auth.newest();
        Ok(PermissionChecks { store: &store, lessor: &self.lessor, caller }.read_all(keys)?)
    }

    /// Checks that a caller may list the leases: it must be allowed to read the keys of all leases, or be
    /// an administrator.
    ///
    /// # Errors
    /// Fails like [`Views::check_range`].
    pub fn check_leases(&self, caller: &Identity) -> Result<(), Refusal> {
        self.check(caller, |checks| {
            let mut leases = self.lessor.ids().into_iter();
            leases.try_for_each(|lease| checks.leased(lease, Right::Read))
        })
    }

    /// Checks that a caller is an administrator.
    ///
    /// # Errors
    /// Fails like [`etcd_auth::Store::check_admin`].
    pub fn check_admin(&self, caller: &Identity) -> Result<(), Refusal> {
        self.check(caller, |checks| checks.store.check_admin(caller))
    }

    /// Checks that a caller is authenticated.
    ///
    /// # Errors
    /// Fails like [`etcd_auth::Store::check_authenticated`].
    pub fn check_authenticated(&self, caller: &Identity) -> Result<(), Refusal> {
        self.check(caller, |checks| checks.store.check_authenticated(caller))
    }

    /// Checks that users and roles have not changed since a caller was permitted to read, so that it may
    /// get the result. A caller without an identity was permitted only because authentication was
    /// disabled, so that must still be the case.
    ///
    /// # Errors
    /// Fails like [`etcd_auth::Store::check_unchanged`], or with `UserEmpty` for a caller without
    /// an identity.
    pub fn check_unchanged(&self, caller: &Identity) -> Result<(), Refusal> {
        if caller.is_anonymous() {
            return match self.auth.is_enabled_in_newest() {
                true => Err(etcd_auth::Refusal::UserEmpty.into()),
                false => Ok(()),
            };
        }
        Ok(self.auth.newest().check_unchanged(caller)?)
    }

    fn check(
        &self,
        caller: &Identity,
        check: impl FnOnce(&PermissionChecks<'_>) -> Result<(), etcd_auth::Refusal>,
    ) -> Result<(), Refusal> {
        let store = self.auth.store();
        Ok(check(&PermissionChecks { store: &store, lessor: &self.lessor, caller })?)
    }
}
