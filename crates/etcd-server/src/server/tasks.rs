//! The tasks of a member, in the groups in which they are stopped.

use std::panic::AssertUnwindSafe;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::client_listeners::ListenerTasks;

/// How long the last responses may take to be sent.
const FLUSH_TIMEOUT: Duration = Duration::from_millis(500);

#[derive(Clone, Default)]
pub(super) struct Tasks {
    /// The client listeners. Their `shutdown` also stops the background tasks.
    pub(super) listeners: ListenerTasks,
    pub(super) background: TaskTracker,
    /// The peer listener and the backup, which outlast the clients.
    pub(super) peers: TaskTracker,
    pub(super) stop_peers: CancellationToken,
    /// Cancelled when a background task has panicked.
    pub(super) panicked: CancellationToken,
}

impl Tasks {
    /// Spawns a task that runs until clients are no longer served.
    pub(super) fn spawn(&self, work: impl Future<Output = ()> + Send + 'static) {
        self.spawn_boxed(work.boxed());
    }

    fn spawn_boxed(&self, work: BoxFuture<'static, ()>) {
        let (stop, panicked) = (self.listeners.shutdown.clone(), self.panicked.clone());
        self.background.spawn(async move {
            let work = AssertUnwindSafe(work).catch_unwind();
            if let Some(Err(_)) = stop.run_until_cancelled(work).await {
                // Without this task leases may never expire, or alarms never be raised.
                panicked.cancel();
            }
        });
    }

    /// Stops serving peers, drops the remaining clients, and waits for all tasks. The listeners must be shut down.
    pub(super) async fn end(&self) {
        self.stop_peers.cancel();
        let groups = [&self.listeners.tasks, &self.background, &self.peers];
        for tasks in groups {
            tasks.close();
        }
        let _ = timeout(FLUSH_TIMEOUT, self.listeners.tasks.wait()).await;
        self.listeners.disconnect.cancel();
        for tasks in groups {
            tasks.wait().await;
        }
    }
}
