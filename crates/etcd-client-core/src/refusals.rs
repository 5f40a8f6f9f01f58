//! Waits after a member has said `try again later`. Such a request has had no effect, so even a write is repeated.

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::{Instant, sleep};

use crate::error::Error;
use crate::log::log;

/// The longest time for which one call is repeated.
const MAX_WAIT: Duration = Duration::from_hours(1);
/// A member holds most refusals back for up to a second, which is the larger part of each wait.
const PAUSE: Duration = Duration::from_millis(250);
/// A member delays a request for up to two seconds. An attempt with less time than this could meet its deadline, and
/// nobody would know whether a write has been applied.
const ATTEMPT_TIME: Duration = Duration::from_millis(2500);
/// The least time between two lines in the log.
const LOG_INTERVAL: Duration = Duration::from_secs(30);

/// What all calls of a client know about its refusals.
#[derive(Default)]
pub(crate) struct Refusals {
    logged_at: Mutex<Option<Instant>>,
    is_stopped: AtomicBool,
}

impl Refusals {
    /// Pauses, and returns true, if a call that began at `started` is to be repeated.
    pub(crate) async fn pause(&self, started: Instant, deadline: Option<Instant>) -> bool {
        let end = deadline.unwrap_or(started + MAX_WAIT).min(started + MAX_WAIT);
        if Instant::now() + PAUSE + ATTEMPT_TIME > end {
            return false;
        }
        sleep(PAUSE).await;
        !self.is_stopped.load(Relaxed)
    }

    /// Says why the client waits, unless it has just done so.
    pub(crate) fn log(&self, refusal: &Error) {
        let mut logged_at = self.logged_at.lock();
        if logged_at.is_none_or(|at| at.elapsed() >= LOG_INTERVAL) {
            *logged_at = Some(Instant::now());
            log("warn", "waiting to repeat a refused request", &[("error", &refusal.to_string())]);
        }
    }

    pub(crate) fn has_logged(&self) -> bool {
        self.logged_at.lock().is_some()
    }

    /// Repeats no call from now on.
    pub(crate) fn stop(&self) {
        self.is_stopped.store(true, Relaxed);
    }
}
