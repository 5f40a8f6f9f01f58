//! Signals that the member stops, and waits for the tasks that still need Raft.

use std::sync::Arc;

use tokio::sync::watch;
use tokio_util::task::TaskTracker;
use tokio_util::task::task_tracker::TaskTrackerToken;

/// The signal that the member stops. Services reject new requests from then on. Clones share it.
#[derive(Debug, Clone, Default)]
pub struct Stopping {
    phase: Arc<watch::Sender<Phase>>,
    holds: TaskTracker,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
enum Phase {
    #[default]
    Serving,
    Draining,
    Stopped,
}

impl Stopping {
    /// Ends the calls that could last for ever, such as watches, so that their clients move to another member. All
    /// other calls are served until [`Stopping::stop`].
    pub fn drain(&self) {
        self.phase.send_modify(|phase| *phase = Phase::Draining.max(*phase));
    }

    /// Sends the signal.
    pub fn stop(&self) {
        self.phase.send_replace(Phase::Stopped);
    }

    /// Whether the signal was sent.
    pub fn is_stopping(&self) -> bool {
        *self.phase.borrow() == Phase::Stopped
    }

    /// Waits for the signal.
    pub async fn stopped(&self) {
        self.reached(Phase::Stopped).await;
    }

    /// Whether streams must end.
    pub(crate) fn is_draining(&self) -> bool {
        *self.phase.borrow() >= Phase::Draining
    }

    /// Waits until streams must end.
    pub(crate) async fn draining(&self) {
        self.reached(Phase::Draining).await;
    }

    async fn reached(&self, phase: Phase) {
        let mut phases = self.phase.subscribe();
        phases.wait_for(|current| *current >= phase).await.expect("the sender is held here");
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
