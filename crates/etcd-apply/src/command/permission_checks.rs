//! Checks that the caller of a request may access the keys in it, by the rules of etcd 3.7.5.

use bytes::Bytes;
use etcd_auth::{Identity, Refusal, Right, Store};
use etcd_lease::Lessor;
use etcd_proto::etcdserverpb::request_op::Request;
use etcd_proto::etcdserverpb::{DeleteRangeRequest, PutRequest, RequestOp, TxnRequest};

use crate::command::Command;

/// Checks the requests of one caller. All checks pass while authentication is disabled.
pub(crate) struct PermissionChecks<'c> {
    pub(crate) store: &'c Store,
    pub(crate) lessor: &'c Lessor,
    pub(crate) caller: &'c Identity,
}

impl PermissionChecks<'_> {
    /// Checks a command before it is executed. Commands that the API layer checks, such as compactions,
    /// always pass.
    pub(crate) fn command(&self, command: &Command) -> Result<(), Refusal> {
        if !self.store.is_enabled() {
            return Ok(());
        }
        match command {
            Command::Put(put) => self.put(put),
            Command::DeleteRange(delete) => self.delete_range(delete),
            Command::Txn(txn) => self.txn(txn),
            Command::LeaseRevoke(revoke) => self.write_leased(revoke.id),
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

    /// A put with a lease needs permission to write all keys of the lease. Otherwise the caller could
    /// attach its key to a lease that others revoke.
    fn put(&self, put: &PutRequest) -> Result<(), Refusal> {
        self.write(&put.key, b"")?;
        if put.lease != 0 {
            self.write_leased(put.lease)?;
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

    /// Checks that the caller may revoke or renew a lease: it must be allowed to write all its keys, or
    /// be an administrator.
    pub(crate) fn write_leased(&self, lease: i64) -> Result<(), Refusal> {
        self.leased(lease, Right::Write)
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
