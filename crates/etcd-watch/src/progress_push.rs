//! Decides when a stream gets progress that it has not asked for.
//!
//! For a consistent list, kube-apiserver waits until its watch has reached the current revision. It asks for progress
//! at once, but then not again for 100 ms. Pushes fill that gap.

use std::future::pending;
use std::pin::Pin;
use std::time::Duration;

use tokio::time::{Instant, sleep_until};

use crate::hub::Hub;

/// How long pushes go on after a request: kube-apiserver's gap, and as much again for a busy machine.
pub(crate) const WINDOW: Duration = Duration::from_millis(200);
/// The least time between two pushes to one stream.
pub(crate) const STREAM_INTERVAL: Duration = Duration::from_millis(2);
/// All streams together push to one watcher in this time, beside the first push of each window.
pub(crate) const WATCHER_INTERVAL: Duration = Duration::from_micros(100);

/// The pushes of one stream.
pub(crate) struct ProgressPush {
    until: Instant,
    not_before: Instant,
    /// Set by a notification, so that at most one push is on its way.
    due: Option<Pin<Box<dyn Future<Output = ()> + Send>>>,
}

impl ProgressPush {
    pub(crate) fn new() -> ProgressPush {
        let now = Instant::now();
        ProgressPush { until: now, not_before: now, due: None }
    }

    pub(crate) fn open_window(&mut self) {
        self.until = Instant::now() + WINDOW;
    }

    /// Notes that the stream has reported `revision`. The next push waits for a later one.
    pub(crate) fn schedule(&mut self, hub: &Hub, revision: i64) {
        let (hub, not_before) = (hub.clone(), self.not_before);
        self.due = Some(Box::pin(async move {
            // Even an expired timer may take a millisecond.
            if Instant::now() < not_before {
                sleep_until(not_before).await;
            }
            hub.published_after(revision).await;
        }));
    }

    /// Completes when the stream is to push to its `watchers`. Cancel safe.
    pub(crate) async fn due(&mut self, hub: &Hub, watchers: usize) {
        let Some(due) = &mut self.due else { return pending().await };
        due.await;
        self.due = None;
        let now = Instant::now();
        if now >= self.until {
            return pending().await;
        }
        let mut next_turn = hub.shared.next_push.lock();
        let cost = WATCHER_INTERVAL.saturating_mul(watchers.try_into().unwrap_or(u32::MAX));
        *next_turn = (now.max(*next_turn) + cost).min(now + WINDOW);
        self.not_before = (now + STREAM_INTERVAL).max(*next_turn);
    }
}
