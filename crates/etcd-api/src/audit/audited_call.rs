//! The record of a call in progress, to which its handler adds what it learns.

use std::sync::Arc;

use bytes::Bytes;
use etcd_apply::CommandResponse;
use etcd_audit::{AuditLog, Record};
use etcd_proto::etcdserverpb::TxnRequest;
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use tokio::time::Instant;
use tonic::{Code, Status};

use crate::Error;
use crate::audit::subject::{self, Subject};

/// The errors that count as denials. They are matched by text, because other errors share their
/// codes, and locks report them as `Unknown`.
const DENIALS: [Error; 5] = [
    Error::PermissionDenied,
    Error::InvalidAuthToken,
    Error::UserEmpty,
    Error::AuthFailed,
    Error::AuthOldRevision,
];

/// Completes when a line is written, or the log is stalled. The response must wait for it.
pub(crate) type Written = BoxFuture<'static, ()>;

/// An extension of each request while there is an audit log.
pub(crate) struct AuditedCall {
    log: Arc<AuditLog>,
    record: Mutex<Record>,
    /// The client's deadline, if it has one.
    deadline: Option<Instant>,
}

impl AuditedCall {
    pub(crate) fn new(
        log: Arc<AuditLog>,
        record: Record,
        deadline: Option<Instant>,
    ) -> Arc<AuditedCall> {
        Arc::new(AuditedCall { log, record: Mutex::new(record), deadline })
    }

    pub(crate) fn note_request(&self, request: &impl Subject) {
        request.describe(&mut self.record.lock());
    }

    /// Notes a txn, unless it is a step of a lock or an election.
    pub(crate) fn note_txn(&self, txn: &TxnRequest) {
        let mut record = self.record.lock();
        if record.operation == "Txn" {
            self.log.prefer_audited_ranges(&mut record);
            txn.describe(&mut record);
        }
    }

    /// Notes those keys of a revoked lease that have an audited prefix. Without a prefix `keys` is not called.
    pub(crate) fn note_lease_keys(&self, keys: impl FnOnce() -> Vec<Bytes>) {
        for key in self.log.audited_keys(keys) {
            self.record.lock().add_range("delete", &key, &Bytes::new());
        }
    }

    pub(crate) fn note_user(&self, user: &str) {
        user.clone_into(&mut self.record.lock().user);
    }

    pub(crate) fn note_response(&self, response: &CommandResponse) {
        let mut record = self.record.lock();
        let header = match response {
            CommandResponse::Put(response) => response.header,
            CommandResponse::DeleteRange(response) => response.header,
            CommandResponse::LeaseRevoke(response) => response.header,
            CommandResponse::Txn(response) => {
                record.succeeded = (record.operation == "Txn").then_some(response.succeeded);
                response.header
            }
            CommandResponse::LeaseGrant(lease) => {
                return subject::id(&mut record, "lease", lease.id);
            }
            _ => return,
        };
        record.revision = header.unwrap_or_default().revision;
    }

    /// Logs a watcher of a stream as a request of its own. An election's observer is logged here
    /// only if it is refused, because the line of its call does not show that.
    pub(crate) fn log_watcher(
        &self,
        key: &[u8],
        range_end: &[u8],
        refusal: Option<&Error>,
    ) -> Option<Written> {
        let mut record = self.record.lock().clone();
        if record.operation != "Watch" && refusal.is_none() {
            return None;
        }
        let [key, range_end] = [key, range_end].map(Bytes::copy_from_slice);
        record.add_range("watch", &key, &range_end);
        self.log(record, refusal.cloned().map(Status::from), String::new)
    }

    /// Logs the call, which has succeeded if there is no status. `user` is asked if no step has identified the caller.
    pub(crate) fn end(
        &self,
        status: Option<Status>,
        user: impl FnOnce() -> String,
    ) -> Option<Written> {
        let record = std::mem::take(&mut *self.record.lock());
        self.log(record, status, user)
    }

    /// Returns `None` if the policy wants no line.
    fn log(
        &self,
        mut record: Record,
        status: Option<Status>,
        user: impl FnOnce() -> String,
    ) -> Option<Written> {
        record.result = "OK".into();
        if let Some(status) = status.filter(|status| status.code() != Code::Ok) {
            record.result = format!("{:?}", status.code()).into();
            status.message().clone_into(&mut record.error);
            record.is_denied = DENIALS.iter().any(|it| record.error.ends_with(&it.to_string()));
        }
        if !self.log.selects(&record) {
            return None;
        }
        if record.user.is_empty() {
            record.user = user();
        }
        self.log.write(&record);
        let log = self.log.clone();
        let deadline = self.deadline;
        Some(Box::pin(async move { log.written(deadline).await }))
    }
}
