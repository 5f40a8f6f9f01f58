//! Schedules requests at a fixed rate, independent of the servers' responses (open loop).

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::Result;
use tokio::sync::Semaphore;

/// Requests that are due within one tick are released together. Tokio's timers are ten times as
/// coarse, which would show in the latencies.
const TICK: Duration = Duration::from_micros(100);
/// The thread checks at least this often whether it is still needed.
const MAX_SLEEP: Duration = Duration::from_millis(10);

/// Hands each due request to the next idle client.
#[derive(Clone)]
pub(crate) struct Pacer {
    shared: Arc<Shared>,
}

struct Shared {
    begin: Instant,
    interval_seconds: f64,
    /// The number of requests that clients have taken.
    taken: AtomicU64,
    /// Has one permit for each request that is due and not yet taken.
    due: Semaphore,
}

impl Pacer {
    /// Begins now, with `rate` requests a second.
    pub(crate) fn start(rate: f64) -> Result<Pacer> {
        let shared = Arc::new(Shared {
            begin: Instant::now(),
            interval_seconds: 1.0 / rate,
            taken: AtomicU64::new(0),
            due: Semaphore::new(0),
        });
        let released = Arc::downgrade(&shared);
        thread::Builder::new().name("pace".to_owned()).spawn(move || release(&released))?;
        Ok(Pacer { shared })
    }

    /// Waits for the next request and returns when it was due. Returns `None` after `stop`.
    pub(crate) async fn next(&self) -> Option<Instant> {
        self.shared.due.acquire().await.ok()?.forget();
        Some(self.shared.time(self.shared.taken.fetch_add(1, Ordering::Relaxed)))
    }

    pub(crate) fn stop(&self) {
        self.shared.due.close();
    }
}

impl Shared {
    fn time(&self, number: u64) -> Instant {
        self.begin + Duration::from_secs_f64(self.interval_seconds * number as f64)
    }
}

/// Adds a permit for each request that becomes due, until the pacer is stopped or dropped.
fn release(shared: &Weak<Shared>) {
    let mut released = 0;
    while let Some(shared) = shared.upgrade() {
        if shared.due.is_closed() {
            break;
        }
        let now = Instant::now();
        let passed = (now - shared.begin).as_secs_f64();
        let due = (passed / shared.interval_seconds) as u64 + 1;
        shared.due.add_permits((due - released) as usize);
        released = due;
        let next = shared.time(released).saturating_duration_since(now);
        drop(shared);
        thread::sleep(next.clamp(TICK, MAX_SLEEP));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn requests_are_due_at_even_intervals() {
        let pacer = Pacer::start(1000.0).expect("a timer");
        let first = pacer.next().await.expect("a time");
        for number in 1..50 {
            let time = pacer.next().await.expect("a time");
            assert!(Instant::now() + Duration::from_micros(1) >= time);
            let distance = (time - first).as_secs_f64();
            assert!((distance - f64::from(number) / 1000.0).abs() < 1e-6);
        }
        pacer.stop();
        assert_eq!(pacer.next().await, None);
    }
}
