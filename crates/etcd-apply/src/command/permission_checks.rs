//! Checks that the caller of a request may access the keys in it, by the rules of etcd 3.7.5 and those of
//! the owners of leases and of keyspaces.

use bytes::Bytes;
use etcd_auth::{Identity, Refusal, Right, Store, lease_owner};
use etcd_lease::Lessor;
use etcd_proto::etcdserverpb::request_op::Request;
use etcd_proto::etcdserverpb::{DeleteRangeRequest, PutRequest, RequestOp, TxnRequest};

use crate::command::Command;

/// Checks the requests of one caller. All checks pass while authentication is disabled.
pub(crate) struct PermissionChecks<'c> {
    pub(crate) store: &'c Store,
    pub(crate) lessor: &'c Lessor,
    pub(crate) caller: &'c Identity,
    /// Whether the owners of leases count.
    pub(crate) has_owners: bool,
}

impl PermissionChecks<'_> {
    /// Checks a command before it is executed. Of those that the API layer checks, such as compactions, only the keyspace
    /// is checked.
    pub(crate) fn command(&self, command: &Command) -> Result<(), Refusal> {
        // A command that was translated must not run once its keyspace and authentication are gone.
        if command.is_translated() && (self.has_owners || self.has_keyspace()) {
            self.store.check_keyspace(self.caller)?;
        }
        if !self.store.is_enabled() {
            return Ok(());
        }
        match command {
            Command::Put(put) => self.put(put),
            Command::DeleteRange(delete) => self.delete_range(delete),
            Command::Txn(txn) => self.txn(txn),
            // The execution does not find the lease.
            Command::LeaseRevoke(revoke) if self.has_keyspace() && !self.owns(revoke.id) => Ok(()),
            Command::LeaseRevoke(revoke) => self.revoke(revoke.id),
            Command::Auth(command) => command.check(self.store, self.caller),
            _ => Ok(()),
        }
    }

    /// Checks that the caller may read a range.
    pub(crate) fn range(&self, key: &[u8], range_end: &[u8]) -> Result<(), Refusal> {
        self.store.check_keys(self.caller, Right::Read, key, range_end)
    }

    /// Checks that the caller may execute both branches of a transaction, including nested
    /// transactions, and may read the keys that it compares.
    pub(crate) fn txn(&self, txn: &TxnRequest) -> Result<(), Refusal> {
        for compare in &txn.compare {
            self.range(&compare.key, &compare.range_end)?;
        }
        txn.success.iter().chain(&txn.failure).try_for_each(|operation| self.operation(operation))
    }

    fn operation(&self, operation: &RequestOp) -> Result<(), Refusal> {
        match &operation.request {
            Some(Request::RequestRange(range)) => self.range(&range.key, &range.range_end),
            Some(Request::RequestPut(put)) => self.put(put),
            Some(Request::RequestDeleteRange(delete)) => self.delete_range(delete),
            Some(Request::RequestTxn(txn)) => self.txn(txn),
            None => Ok(()),
        }
    }

    /// A put with a lease needs permission to renew the lease. Otherwise the caller could
    /// attach its key to a lease that others revoke. A caller with a keyspace finds only its own leases.
    fn put(&self, put: &PutRequest) -> Result<(), Refusal> {
        self.write(&put.key, b"")?;
        if put.lease != 0 && !self.has_keyspace() {
            self.renew(put.lease)?;
        }
        if put.prev_kv { self.range(&put.key, b"") } else { Ok(()) }
    }

    fn delete_range(&self, delete: &DeleteRangeRequest) -> Result<(), Refusal> {
        self.write(&delete.key, &delete.range_end)?;
        if delete.prev_kv { self.range(&delete.key, &delete.range_end) } else { Ok(()) }
    }

    fn write(&self, key: &[u8], range_end: &[u8]) -> Result<(), Refusal> {
        self.store.check_keys(self.caller, Right::Write, key, range_end)
    }

    /// A revocation deletes the keys of the lease, so even its owner must be allowed to write all of them.
    fn revoke(&self, lease: i64) -> Result<(), Refusal> {
        if self.is_hidden(lease) {
            return Err(Refusal::PermissionDenied);
        }
        self.leased(lease, Right::Write)
    }

    /// Checks that the caller may renew a lease: it may revoke it, or it is the owner and may write one of its keys.
    pub(crate) fn renew(&self, lease: i64) -> Result<(), Refusal> {
        match self.revoke(lease) {
            Err(Refusal::PermissionDenied) if self.owns(lease) && self.may_write_any(lease) => {
                Ok(())
            }
            checked => checked,
        }
    }

    /// Whether a lease has no keys and belongs to another user, while the caller is no administrator. A caller with a
    /// keyspace sees no lease of another owner.
    pub(crate) fn is_hidden(&self, lease: i64) -> bool {
        if self.has_keyspace() {
            return self.lessor.contains(lease) && !self.owns(lease);
        }
        self.has_owners
            && self.lessor.owner(lease).is_some_and(|owner| *owner != *self.caller.user)
            && self.lessor.first_key_from(lease, b"").is_none()
            && self.store.check_admin(self.caller).is_err()
    }

    pub(crate) fn owns(&self, lease: i64) -> bool {
        let is_caller = |owner: &str| match self.has_keyspace() {
            true => owner == lease_owner(&self.caller.keyspace),
            false => owner == self.caller.user,
        };
        self.has_owners && self.lessor.owner(lease).is_some_and(|owner| is_caller(&owner))
    }

    fn has_keyspace(&self) -> bool {
        !self.caller.keyspace.is_empty()
    }

    /// Looks at the first key from the start of each of the caller's permissions, however many keys the lease has.
    fn may_write_any(&self, lease: i64) -> bool {
        let roles = self.store.roles_of(&self.caller.user).unwrap_or_default();
        let permissions = roles.iter().flat_map(|role| self.store.permissions_of(role)).flatten();
        let mut keys = permissions.filter_map(|it| self.lessor.first_key_from(lease, &it.key));
        keys.any(|key| self.write(&key, b"").is_ok())
    }

    /// Checks that the caller has a right to all keys of a lease, or is an administrator.
    pub(crate) fn leased(&self, lease: i64, right: Right) -> Result<(), Refusal> {
        if self.store.check_admin(self.caller).is_ok() {
            return Ok(());
        }
        self.store.check_set(self.caller, right, |from| self.lessor.first_key_from(lease, from))
    }

    /// Checks that the caller may read all these keys, or is an administrator.
    pub(crate) fn read_all(&self, keys: &[Bytes]) -> Result<(), Refusal> {
        if self.store.check_admin(self.caller).is_ok() {
            return Ok(());
        }
        keys.iter().try_for_each(|key| self.range(key, b""))
    }
}
