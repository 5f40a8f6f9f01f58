//! Decides when a stream gets progress that it has not asked for.
//!
//! For a consistent list, kube-apiserver waits until its watch has reached the current revision. It asks for progress
//! at once, but then not again for 100 ms. Pushes fill that gap. They cost it processor time, so they begin only
//! when a request was held back. While they work it hardly asks, so only a pause shows whether they are still needed.
//!
//! The list's revision may come from a member that is ahead of this one. So each request is also followed by one push,
//! if the revision has risen by the time that this member has caught up.

use std::future::poll_fn;
use std::pin::Pin;
use std::task::{Poll, ready};
use std::time::Duration;

use tokio::time::{Instant, sleep_until};

use crate::hub::Hub;

/// If two requests for progress are this close, the client has probably delayed the second one.
/// This is kube-apiserver's gap of 100 ms, plus a margin for a busy machine.
pub(crate) const HELD_BACK: Duration = Duration::from_millis(120);
/// How long pushes go on after such a request. It doubles each time that they are needed again at once.
pub(crate) const WINDOW: Duration = Duration::from_millis(200);
/// Bounds the pushes that nobody needs, after the last list.
pub(crate) const MAX_WINDOW: Duration = Duration::from_secs(5);
/// The least time between two pushes to one stream.
pub(crate) const STREAM_INTERVAL: Duration = Duration::from_millis(2);
/// Limits the total rate of all streams to one notified watcher per interval. The first push of
/// each window is exempt.
pub(crate) const WATCHER_INTERVAL: Duration = Duration::from_micros(100);

type Wait = Pin<Box<dyn Future<Output = ()> + Send>>;

/// The pushes of one stream.
pub(crate) struct ProgressPush {
    last_request: Option<Instant>,
    /// The length and the end of the last window.
    window: Duration,
    until: Instant,
    not_before: Instant,
    /// Set by a notification, so that at most one push is on its way.
    due: Option<Wait>,
    /// Completes when the member has applied all that was committed at a request. Further requests share it.
    caught_up: Option<Wait>,
}

impl ProgressPush {
    pub(crate) fn new() -> ProgressPush {
        let now = Instant::now();
        ProgressPush {
            last_request: None,
            window: Duration::ZERO,
            until: now,
            not_before: now,
            due: None,
            caught_up: None,
        }
    }

    pub(crate) fn note_request(&mut self, caught_up: impl Future<Output = ()> + Send + 'static) {
        self.caught_up.get_or_insert_with(|| Box::pin(caught_up));
        let now = Instant::now();
        let Some(previous) = self.last_request.replace(now) else { return };
        if now <= previous + HELD_BACK {
            let is_still_needed = previous <= self.until + HELD_BACK;
            self.window =
                if is_still_needed { (2 * self.window).clamp(WINDOW, MAX_WINDOW) } else { WINDOW };
            self.until = now + self.window;
        }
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
        let now = loop {
            tokio::select! {
                () = finish(&mut self.caught_up) => return,
                () = finish(&mut self.due) => {}
            }
            let now = Instant::now();
            if now < self.until {
                break now;
            }
        };
        let mut next_turn = hub.shared.next_push.lock();
        let cost = WATCHER_INTERVAL.saturating_mul(watchers.try_into().unwrap_or(u32::MAX));
        *next_turn = (now.max(*next_turn) + cost).min(now + WINDOW);
        self.not_before = (now + STREAM_INTERVAL).max(*next_turn);
    }
}

/// Waits for the future in `slot` and removes it, or waits for ever if there is none. Cancel safe.
fn finish(slot: &mut Option<Wait>) -> impl Future<Output = ()> {
    poll_fn(|context| {
        let Some(wait) = slot else { return Poll::Pending };
        ready!(wait.as_mut().poll(context));
        *slot = None;
        Poll::Ready(())
    })
}
