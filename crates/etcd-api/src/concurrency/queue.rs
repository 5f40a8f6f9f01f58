//! Puts a caller's key into the queue of a lock or an election, and waits until it is the first.
//!
//! A client that had no response in time tries again with the same lease, and so with the same key,
//! often on another member. The first member deletes the key some time after its caller has gone.
//! To prevent that, the second one writes the key again if other members may delete it: they delete
//! it only at the mod revision of their own write. The create revision, which decides the order of
//! the queue, stays the same.

use std::sync::Arc;

use bytes::Bytes;
use etcd_mvcc::{KeyRange, Kind};
use etcd_proto::etcdserverpb::request_op::Request as Operation;
use etcd_proto::etcdserverpb::{ResponseHeader, TxnRequest, TxnResponse};
use etcd_proto::mvccpb::KeyValue;
use etcd_watch::{Filter, Interest, Notification};
use prost::Message as _;
use tonic::Status;

use super::client::{Client, without_code};
use super::key_guard::KeyGuard;
use super::requests::{
    delete, first_created, found, get, if_create_revision, if_mod_revision, key_of, prefix_of, put,
    touch,
};
use crate::Error;

/// A caller that wants a lock, or to lead.
pub(crate) struct Contender {
    /// The prefix of all keys in the queue.
    pub(crate) prefix: Bytes,
    pub(crate) key: Bytes,
    pub(crate) lease: i64,
    value: Bytes,
    /// Whether the value replaces the one of an existing key.
    replaces_value: bool,
}

impl Contender {
    /// A contender for a lock. Its key has no value.
    pub(crate) fn for_lock(name: &[u8], lease: i64) -> Contender {
        let candidate = Contender::for_election(name, lease, Bytes::new());
        Contender { replaces_value: false, ..candidate }
    }

    /// A candidate in an election, with the value that it proclaims.
    pub(crate) fn for_election(name: &[u8], lease: i64, value: Bytes) -> Contender {
        let prefix = prefix_of(name);
        Contender { key: key_of(&prefix, lease), prefix, lease, value, replaces_value: true }
    }

    /// Keeps the key's value from now on: it may be newer than the contender's.
    pub(crate) fn keep_value(&mut self) {
        self.replaces_value = false;
    }
}

/// A contender's key in the queue.
pub(crate) struct QueuedKey {
    pub(crate) header: Option<ResponseHeader>,
    /// The key with the lowest create revision is the first in the queue.
    pub(crate) create_revision: i64,
    /// If the key later has a higher mod revision, another call of the same client has written it.
    pub(crate) mod_revision: i64,
    pub(crate) is_first: bool,
    pub(crate) guard: KeyGuard,
}

/// The result of waiting for the keys ahead of a contender's key.
pub(crate) enum WaitOutcome {
    /// The key is the first now.
    First(Option<ResponseHeader>),
    /// Another call of the same client has written the key, and may have deleted it since. The key
    /// has to be put into the queue again.
    Rewritten,
    /// The key was deleted, or its lease has ended.
    Deleted,
}

impl Client {
    /// Waits until all keys are gone that were created before this one.
    pub(crate) async fn wait_for_turn(
        &self,
        contender: &Contender,
        queued: &QueuedKey,
    ) -> Result<WaitOutcome, Status> {
        self.wait_for_deletes(&contender.prefix, queued.create_revision - 1).await?;
        let response = self.range(get(contender.key.clone())).await?;
        match response.kvs.first() {
            Some(kv) if kv.mod_revision == queued.mod_revision => {
                Ok(WaitOutcome::First(response.header))
            }
            Some(_) => Ok(WaitOutcome::Rewritten),
            None if self.was_rewritten_after(contender, queued.mod_revision).await? => {
                Ok(WaitOutcome::Rewritten)
            }
            None => Ok(WaitOutcome::Deleted),
        }
    }

    /// Whether the first change of the contender's key after this revision was a put with its lease.
    /// Returns `false` if that revision is compacted.
    async fn was_rewritten_after(
        &self,
        contender: &Contender,
        revision: i64,
    ) -> Result<bool, Status> {
        let range = KeyRange::new(contender.key.clone(), Bytes::new());
        let (start_revision, filter) = (revision + 1, Filter::default());
        let mut stream = self.watch(Interest { range, start_revision, filter })?;
        loop {
            match stream.next().await.map_err(Error::other)? {
                Notification::Changed(changed) => {
                    let put = changed.iter().next().filter(|change| change.kind == Kind::Put);
                    let put = put.and_then(|put| KeyValue::decode(put.record.clone()).ok());
                    return Ok(put.is_some_and(|put| put.lease == contender.lease));
                }
                Notification::Compacted { .. } => return Ok(false),
                Notification::Progress { .. } => {}
            }
        }
    }

    /// Creates the contender's key. If it exists, makes sure that no other member deletes it.
    pub(crate) async fn enqueue(
        self: &Arc<Client>,
        contender: &Contender,
    ) -> Result<QueuedKey, Status> {
        let Contender { prefix, key, lease, value, .. } = contender;
        let read_first = Operation::RequestRange(first_created(prefix));
        let create = vec![put(key, value, *lease), read_first.clone()];
        let read = vec![Operation::RequestRange(get(key.clone())), read_first];
        let create_or_read = if_create_revision(key, 0, create, read);
        let guard = KeyGuard::new(&self.services.key_cleaner, key, *lease).await;
        let mut guard = guard.map_err(|error| without_code(error.into()))?;
        // The mod revision at which no other member would delete the key.
        let mut safe_revision = None;
        loop {
            let response;
            (response, guard) =
                self.write(key, guard, create_or_read.clone(), Write::Create).await?;
            let (header, is_first) = (response.header, is_first(&response, key));
            let Some(kv) = found(&response, 0).filter(|_| !response.succeeded) else {
                let revision = revision(&response);
                let (create_revision, mod_revision) = (revision, revision);
                return Ok(QueuedKey { header, create_revision, mod_revision, is_first, guard });
            };
            let (create_revision, mod_revision) = (kv.create_revision, kv.mod_revision);
            if !contender.changes(kv) {
                if safe_revision == Some(mod_revision) {
                    if !is_first {
                        guard.set_mod_revision(mod_revision);
                    }
                    return Ok(QueuedKey {
                        header,
                        create_revision,
                        mod_revision,
                        is_first,
                        guard,
                    });
                }
                if !self.services.waiting_keys.may_be_deleted_elsewhere(key).await {
                    // Another member may have deleted the key just before it responded, so read the
                    // key again.
                    safe_revision = Some(mod_revision);
                    continue;
                }
            }
            let written;
            (written, guard) = self.rewrite(contender, kv, guard).await?;
            if written.succeeded {
                let (mod_revision, is_first) = (revision(&written), self::is_first(&written, key));
                return Ok(QueuedKey { header, create_revision, mod_revision, is_first, guard });
            }
            // The key was written or deleted in the meantime.
        }
    }

    /// Writes an existing key again, unless it has changed. Writes the contender's value if that
    /// replaces the current value. If such a write fails, deletes the key, because a candidate must
    /// not lead with another value.
    async fn rewrite(
        self: &Arc<Client>,
        contender: &Contender,
        kv: &KeyValue,
        guard: KeyGuard,
    ) -> Result<(TxnResponse, KeyGuard), Status> {
        let Contender { prefix, key, lease, value, .. } = contender;
        let changes_value = contender.changes(kv);
        let write = if changes_value { put(key, value, *lease) } else { touch(key) };
        let read_first = Operation::RequestRange(first_created(prefix));
        let txn = if_mod_revision(key, kv.mod_revision, vec![write, read_first]);
        let written = self.write(key, guard, txn, Write::Rewrite).await;
        if written.is_err() && changes_value {
            let delete = vec![delete(key)];
            let txn = if_create_revision(key, kv.create_revision, delete, vec![]);
            // The caller gets the error of the write, whether or not the delete succeeds.
            let _ = self.txn(txn).await;
        }
        written
    }

    /// Runs a txn that may write the key and then reads the first key of the queue. The txn goes on
    /// if the caller leaves or its time is up: a key that is written later has to be deleted by the
    /// guard.
    async fn write(
        self: &Arc<Client>,
        key: &Bytes,
        guard: KeyGuard,
        txn: TxnRequest,
        write: Write,
    ) -> Result<(TxnResponse, KeyGuard), Status> {
        let client = Arc::clone(self);
        let (key, deadline) = (key.clone(), self.services.limits.own_deadline());
        let done = tokio::spawn(async move {
            let response = client.patient_txn(txn).await?;
            // The client may know already that an existing key is the first, and rely on it.
            if response.succeeded && (write == Write::Create || !is_first(&response, &key)) {
                guard.set_mod_revision(revision(&response));
            }
            Ok((response, guard))
        });
        match tokio::time::timeout_at(deadline.at, done).await {
            // The task does not panic, so an error means that the runtime shuts down.
            Ok(done) => done.unwrap_or_else(|_| Err(Error::Stopped.into())),
            Err(_) => Err(without_code(self.services.proposer.timeout_error(&deadline).into())),
        }
    }
}

impl Contender {
    /// Whether the contender's value replaces that of its existing key.
    fn changes(&self, kv: &KeyValue) -> bool {
        self.replaces_value && kv.value != self.value
    }
}

/// How a txn writes a contender's key.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Write {
    Create,
    Rewrite,
}

/// Whether a key is the first of the queue. The second operation of all txns here reads the first
/// key.
fn is_first(response: &TxnResponse, key: &Bytes) -> bool {
    found(response, 1).is_some_and(|first| first.key == *key)
}

fn revision(response: &TxnResponse) -> i64 {
    response.header.as_ref().map_or(0, |header| header.revision)
}
