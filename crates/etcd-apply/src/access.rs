//! Permission checks of requests that need no log entry.

use bytes::Bytes;
use etcd_auth::{Identity, Right, Store, lease_owner};
use etcd_proto::etcdserverpb::TxnRequest;

use crate::command::permission_checks::PermissionChecks;
use crate::tenants::lease_limit::owner_for;
use crate::{LEASE_COST, Refusal, Views};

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

    /// Checks that a caller may renew a lease: it must be allowed to write all its keys, or one of them
    /// if it is the owner. A lease without keys is its owner's alone. An administrator may renew any.
    ///
    /// # Errors
    /// Fails like [`Views::check_range`].
    pub fn check_renewal(&self, caller: &Identity, lease: i64) -> Result<(), Refusal> {
        self.check(caller, |checks| checks.renew(lease))
    }

    /// Checks that a caller may see the `keys` of a lease: it must be allowed to read all of them,
    /// or be an administrator.
    ///
    /// # Errors
    /// Fails like [`Views::check_range`].
    pub fn check_lease_keys(&self, caller: &Identity, keys: &[Bytes]) -> Result<(), Refusal> {
        let store = self.auth.newest();
        Ok(self.checks(&store, caller).read_all(keys)?)
    }

    /// Whether a lease has no keys and belongs to another user, or is not of the caller's keyspace, so that the caller may
    /// neither see nor use it.
    pub fn hides_lease(&self, caller: &Identity, lease: i64) -> bool {
        self.checks(&self.auth.store(), caller).is_hidden(lease)
    }

    /// The leases that a caller may list: its own, and those that are not hidden and all of whose keys it may read.
    /// A caller with a keyspace gets those of the keyspace. It takes long if there are many.
    ///
    /// # Errors
    /// Fails like [`Views::check_range`]. As in etcd, one key of a lease that the caller may not read denies the whole
    /// list, unless the caller is a tenant or owns a lease.
    pub fn list_leases(&self, caller: &Identity) -> Result<Vec<i64>, Refusal> {
        let store = self.auth.store();
        if store.check_admin(caller).is_ok() {
            return Ok(self.lessor.ids());
        }
        store.check_keyspace(caller)?;
        if !caller.keyspace.is_empty() {
            return Ok(self.lessor.ids_owned_by(&lease_owner(&caller.keyspace)));
        }
        let checks = self.checks(&store, caller);
        let is_tenant = self.tenants().max_leases(&store, &caller.user).is_some();
        let omits_denied =
            checks.has_owners && (is_tenant || self.lessor.count_owned_by(&caller.user) > 0);
        let mut listed = Vec::new();
        for lease in self.lessor.ids().into_iter().filter(|lease| !checks.is_hidden(*lease)) {
            let checked =
                if checks.owns(lease) { Ok(()) } else { checks.leased(lease, Right::Read) };
            match checked {
                Ok(()) => listed.push(lease),
                Err(etcd_auth::Refusal::PermissionDenied) if omits_denied => {}
                Err(refusal) => return Err(refusal.into()),
            }
        }
        Ok(listed)
    }

    /// How many leases a user owns, or its keyspace.
    pub fn lease_count(&self, user: &str) -> u64 {
        self.lessor.count_owned_by(&owner_for(&self.auth.store(), user))
    }

    /// What those leases take of the store's quota, in bytes. Each row has the name of the owner.
    pub fn lease_bytes(&self, user: &str) -> u64 {
        let owner = owner_for(&self.auth.store(), user);
        self.lessor.count_owned_by(&owner) * (LEASE_COST + owner.len() as u64)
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
        Ok(check(&self.checks(&store, caller))?)
    }

    fn checks<'c>(&'c self, store: &'c Store, caller: &'c Identity) -> PermissionChecks<'c> {
        let has_owners = store.is_enabled() && self.tenants().is_upgraded();
        PermissionChecks { store, lessor: &self.lessor, caller, has_owners }
    }
}
