//! Finds the fatal errors of a member. An embedded member then stops by itself, since no process ends with it.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use etcd_api::Stopping;
use etcd_apply::{Reply, Views};
use etcd_bootstrap::Founders;
use etcd_migration::DataPaths;
use etcd_monitors::compactor_thread::CompactorThread;
use etcd_monitors::damage;
use etcd_raft::RaftInternals;
use tokio::sync::SetOnce;

use super::tasks::Tasks;
use crate::Error;

/// How long a removed member keeps running (etcd: 1 s).
pub(super) const REMOVAL_DELAY: Duration = Duration::from_secs(1);

/// The parts of a member that can fail, and those that must stop then.
pub(super) struct Supervisor {
    pub(super) raft: RaftInternals<Reply>,
    pub(super) views: Views,
    pub(super) paths: DataPaths,
    pub(super) founders: Arc<Founders>,
    pub(super) compactor: CompactorThread,
    pub(super) stopping: Stopping,
    pub(super) tasks: Tasks,
}

/// The error that has stopped an embedded member.
#[derive(Default)]
pub(super) struct Failure {
    text: SetOnce<String>,
    /// An error cannot be cloned, so only the first caller gets it. Later ones get its text.
    error: Mutex<Option<Error>>,
}

impl Supervisor {
    /// Stops the member when it fails, and its clients when it is removed. Ends when the host stops the member.
    pub(super) async fn run(self, failure: Arc<Failure>) {
        let removed = async {
            self.raft.removed().await;
            tokio::time::sleep(REMOVAL_DELAY).await;
        };
        tokio::select! {
            biased;
            () = self.tasks.listeners.shutdown.cancelled() => {}
            error = self.first_failure() => {
                tracing::error!(%error, "the member has failed, and stops");
                self.drop_clients();
                failure.set(error);
                self.stop_consensus().await;
            }
            () = removed => {
                tracing::warn!("the member was removed from its cluster, and serves no more clients");
                self.drop_clients();
            }
        }
    }

    pub(super) async fn first_failure(&self) -> Error {
        tokio::select! {
            error = self.raft.failed() => {
                damage::record_raft_failure(error, &self.views, &self.paths).await
            }
            error = self.founders.watch(&self.views) => error,
            error = self.compactor.failed() => error,
            () = self.tasks.panicked.cancelled() => {
                Error::Data("a background task panicked; see above".to_owned())
            }
            error = damage::wait_for_damage(&self.raft, &self.views, &self.paths) => error,
        }
    }

    /// Closes the client listeners and their connections, and ends the background work. It waits for nothing.
    pub(super) fn drop_clients(&self) {
        self.tasks.listeners.shutdown.cancel();
        self.tasks.listeners.disconnect.cancel();
        self.stopping.stop();
        self.compactor.stop();
    }

    /// Stops raft and the peer listeners, and waits for all tasks.
    pub(super) async fn stop_consensus(self) {
        // After a `stop`, openraft would warn about the second shutdown.
        if !self.tasks.stop_peers.is_cancelled() {
            self.raft.shutdown().await;
        }
        self.tasks.end().await;
    }
}

impl Failure {
    fn set(&self, error: Error) {
        let text = error.to_string();
        *self.error.lock().expect("nothing panics with the lock") = Some(error);
        self.text.set(text).expect("a member fails once");
    }

    pub(super) fn has_happened(&self) -> bool {
        self.text.initialized()
    }

    pub(super) async fn wait(&self) -> Error {
        let text = self.text.wait().await;
        let error = self.error.lock().expect("nothing panics with the lock").take();
        error.unwrap_or_else(|| Error::Data(text.clone()))
    }
}
