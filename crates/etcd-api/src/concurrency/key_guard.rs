//! Deletes the key of a caller that goes away while it waits for a lock or an election.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use etcd_apply::Views;
use etcd_grpc::deadline::Deadline;
use etcd_proto::etcdserverpb::InternalRaftRequest;
use tokio_util::task::task_tracker::TaskTrackerToken;

use super::requests::{delete, if_mod_revision};
use crate::lease::waiting_keys::WaitingKeys;
use crate::proposal::proposer::Proposer;
use crate::{Error, Leases, Limits, Stopping};

/// The pause before the first retry of a delete. It doubles with each retry, up to
/// `MAX_RETRY_PAUSE`.
const MIN_RETRY_PAUSE: Duration = Duration::from_millis(20);
const MAX_RETRY_PAUSE: Duration = Duration::from_secs(1);

/// Deletes a key when it is dropped, unless another call of this member waits with the same key. If
/// the key stayed, the next callers would wait until its lease expires.
pub(crate) struct KeyGuard {
    key_cleaner: Arc<KeyCleaner>,
    key: Bytes,
    lease: i64,
    /// Keeps the member's raft running until the key is deleted.
    hold: Option<TaskTrackerToken>,
}

impl KeyGuard {
    /// Registers a call that waits with this key. If the key is being deleted for earlier calls,
    /// this waits until that is done.
    pub(crate) async fn new(
        key_cleaner: &Arc<KeyCleaner>,
        key: &Bytes,
        lease: i64,
    ) -> Result<KeyGuard, Error> {
        let registered = key_cleaner.waiting_keys.add_call(key);
        let limit = key_cleaner.limits.request_timeout;
        tokio::time::timeout(limit, registered).await.map_err(|_| Error::Timeout)?;
        let hold = Some(key_cleaner.stopping.hold());
        Ok(KeyGuard { key_cleaner: key_cleaner.clone(), key: key.clone(), lease, hold })
    }

    /// Allows the guard to delete the key as long as the key has this mod revision.
    pub(crate) fn set_mod_revision(&self, revision: i64) {
        self.key_cleaner.waiting_keys.set_mod_revision(&self.key, revision);
    }

    /// Keeps the key: the caller has acquired the lock or won the election, and deletes the key
    /// itself.
    pub(crate) fn keep(self) {
        self.key_cleaner.waiting_keys.keep(&self.key);
    }
}

impl Drop for KeyGuard {
    fn drop(&mut self) {
        let Some(revision) = self.key_cleaner.waiting_keys.remove_call(&self.key) else {
            return;
        };
        let Ok(runtime) = tokio::runtime::Handle::try_current() else { return };
        let (key_cleaner, key, lease) = (self.key_cleaner.clone(), self.key.clone(), self.lease);
        let hold = self.hold.take();
        runtime.spawn(async move {
            key_cleaner.delete_abandoned(&key, revision, lease).await;
            key_cleaner.waiting_keys.deleted(&key);
            drop(hold);
        });
    }
}

/// Deletes the keys of callers that have gone.
pub(crate) struct KeyCleaner {
    pub(super) views: Views,
    pub(super) limits: Limits,
    pub(super) leases: Leases,
    pub(super) waiting_keys: Arc<WaitingKeys>,
    pub(super) stopping: Stopping,
    pub(super) proposer: Arc<Proposer>,
}

impl KeyCleaner {
    /// Deletes a key if it has this mod revision. Retries until the key or its lease is gone. The
    /// member does this as root, since the token of the caller that has gone may have expired.
    ///
    /// Without a leader this may take so long that the client asks another member with the same
    /// lease. That member writes the key again, which changes the mod revision, and the key stays.
    async fn delete_abandoned(&self, key: &Bytes, revision: i64, lease: i64) {
        let txn = if_mod_revision(key, revision, vec![delete(key)]);
        let command = InternalRaftRequest { txn: Some(txn), ..InternalRaftRequest::default() };
        let mut pause = MIN_RETRY_PAUSE;
        while self.views.lessor.contains(lease) {
            let deadline = Deadline::own(self.leases.election_timeout());
            match self.proposer.propose_as_root(&command, deadline).await {
                Ok(_) | Err(Error::Stopped) => return,
                Err(error) => {
                    tracing::debug!(%error, "failed to delete the key of a disconnected caller");
                }
            }
            tokio::time::sleep(pause).await;
            pause = (pause * 2).min(MAX_RETRY_PAUSE);
        }
    }
}
