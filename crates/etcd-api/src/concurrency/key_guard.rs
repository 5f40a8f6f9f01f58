//! Deletes the key of a caller that goes away while it waits for a lock or an election.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use etcd_proto::etcdserverpb::InternalRaftRequest;
use tokio::time::Instant;
use tokio_util::task::task_tracker::TaskTrackerToken;

use super::requests::{delete, if_mod_revision};
use crate::grpc::deadline::{Deadline, SetBy};
use crate::{Api, Error};

/// The pause before the first retry of a delete. It doubles with each retry, up to
/// `MAX_RETRY_PAUSE`.
const MIN_RETRY_PAUSE: Duration = Duration::from_millis(20);
const MAX_RETRY_PAUSE: Duration = Duration::from_secs(1);

/// Deletes a key when it is dropped, unless another call of this member waits with the same key. If
/// the key stayed, the next callers would wait until its lease expires.
pub(crate) struct KeyGuard {
    api: Arc<Api>,
    key: Bytes,
    lease: i64,
    /// Keeps the member's raft running until the key is deleted.
    hold: Option<TaskTrackerToken>,
}

impl KeyGuard {
    /// Registers a call that waits with this key. If the key is being deleted for earlier calls,
    /// this waits until that is done.
    pub(crate) async fn new(api: &Arc<Api>, key: &Bytes, lease: i64) -> Result<KeyGuard, Error> {
        let registered = api.leases.waiting_keys().add_call(key);
        let limit = api.limits.request_timeout;
        tokio::time::timeout(limit, registered).await.map_err(|_| Error::Timeout)?;
        let hold = Some(api.stopping.hold());
        Ok(KeyGuard { api: api.clone(), key: key.clone(), lease, hold })
    }

    /// Allows the guard to delete the key as long as the key has this mod revision.
    pub(crate) fn set_mod_revision(&self, revision: i64) {
        self.api.leases.waiting_keys().set_mod_revision(&self.key, revision);
    }

    /// Keeps the key: the caller has acquired the lock or won the election, and deletes the key
    /// itself.
    pub(crate) fn keep(self) {
        self.api.leases.waiting_keys().keep(&self.key);
    }
}

impl Drop for KeyGuard {
    fn drop(&mut self) {
        let Some(revision) = self.api.leases.waiting_keys().remove_call(&self.key) else { return };
        let Ok(runtime) = tokio::runtime::Handle::try_current() else { return };
        let (api, key, lease) = (self.api.clone(), self.key.clone(), self.lease);
        let hold = self.hold.take();
        runtime.spawn(async move {
            api.delete_abandoned(&key, revision, lease).await;
            api.leases.waiting_keys().deleted(&key);
            drop(hold);
        });
    }
}

impl Api {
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
            let started = Instant::now();
            let at = started + self.leases.election_timeout();
            let deadline = Deadline { started, at, set_by: SetBy::Member };
            match self.propose_as_root(&command, deadline).await {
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
