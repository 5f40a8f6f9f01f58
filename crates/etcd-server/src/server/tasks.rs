//! The tasks of a member, in the groups in which they are stopped.

use std::panic::AssertUnwindSafe;

use futures_util::FutureExt;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::client_listeners::ListenerTasks;

#[derive(Default)]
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
        let (stop, panicked) = (self.listeners.shutdown.clone(), self.panicked.clone());
        self.background.spawn(async move {
            let work = AssertUnwindSafe(work).catch_unwind();
            if let Some(Err(_)) = stop.run_until_cancelled(work).await {
                // Without this task leases may never expire, or alarms never be raised.
                panicked.cancel();
            }
        });
    }
}
