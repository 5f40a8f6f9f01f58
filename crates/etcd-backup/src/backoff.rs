//! Pauses between attempts.

use std::time::Duration;

/// Pauses that double.
pub(crate) struct Backoff {
    next: Duration,
    max: Duration,
}

impl Backoff {
    pub(crate) fn up_to(max: Duration) -> Backoff {
        Backoff { next: Duration::from_millis(100), max }
    }

    pub(crate) async fn wait(&mut self) {
        tokio::time::sleep(self.next).await;
        self.next = self.max.min(self.next * 2);
    }
}
