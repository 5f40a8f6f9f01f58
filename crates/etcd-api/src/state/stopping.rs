//! Signals that the member stops, and waits for the tasks that still need Raft.

use std::sync::Arc;

use tokio::sync::watch;
use tokio_util::task::TaskTracker;
use tokio_util::task::task_tracker::TaskTrackerToken;

/// The signal that the member stops. Services reject new requests from then on. Clones share it.
#[derive(Debug, Clone, Default)]
pub struct Stopping {
    stopping: Arc<watch::Sender<bool>>,
    holds: TaskTracker,
}

impl Stopping {
    /// Sends the signal.
    pub fn stop(&self) {
        self.stopping.send_replace(true);
    }

    /// Whether the signal was sent.
    pub fn is_stopping(&self) -> bool {
        *self.stopping.borrow()
    }

    /// Waits for the signal. Streams end when it comes.
    pub async fn stopped(&self) {
        let mut stopping = self.stopping.subscribe();
        let signal = stopping.wait_for(|is_stopping| *is_stopping).await;
        signal.expect("the sender is held here");
    }

    /// Waits until all holds are dropped. The member's raft may stop then.
    pub async fn released(&self) {
        self.holds.close();
        self.holds.wait().await;
    }

    /// Returns a hold: [`Stopping::released`] waits until it is dropped.
    pub(crate) fn hold(&self) -> TaskTrackerToken {
        self.holds.token()
    }
}
