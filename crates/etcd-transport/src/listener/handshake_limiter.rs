//! Limits the number of concurrent handshakes.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::Notify;

/// The handshakes in progress at one listener.
///
/// Clients that connect and send nothing could use up a listener's connection limit until the
/// handshake timeout. So a new handshake evicts the oldest one when there are too many: a working
/// client finishes quickly, so most old handshakes are stalled.
pub(crate) struct HandshakeLimiter {
    limit: usize,
    handshakes: Mutex<Handshakes>,
}

#[derive(Default)]
struct Handshakes {
    next_number: u64,
    /// Ordered by start time.
    in_progress: BTreeMap<u64, Arc<Notify>>,
}

/// One handshake. It counts until this is dropped.
pub(crate) struct HandshakePermit {
    limiter: Arc<HandshakeLimiter>,
    number: u64,
    eviction: Arc<Notify>,
}

impl HandshakeLimiter {
    /// Allows `limit` handshakes at a time, but at least one.
    pub(crate) fn new(limit: usize) -> Arc<HandshakeLimiter> {
        Arc::new(HandshakeLimiter { limit: limit.max(1), handshakes: Mutex::default() })
    }

    /// Starts a handshake. At the limit this evicts the oldest one.
    pub(crate) fn start(self: &Arc<Self>) -> HandshakePermit {
        let mut handshakes = self.handshakes.lock();
        while handshakes.in_progress.len() >= self.limit
            && let Some((_, oldest)) = handshakes.in_progress.pop_first()
        {
            oldest.notify_one();
        }
        let number = handshakes.next_number;
        handshakes.next_number += 1;
        let eviction = Arc::new(Notify::new());
        handshakes.in_progress.insert(number, Arc::clone(&eviction));
        HandshakePermit { limiter: Arc::clone(self), number, eviction }
    }
}

impl HandshakePermit {
    /// Completes with the reason when this handshake is evicted.
    pub(crate) async fn evicted(&self) -> String {
        self.eviction.notified().await;
        let limit = self.limiter.limit;
        format!("more than {limit} handshakes in progress; aborting the oldest")
    }
}

impl Drop for HandshakePermit {
    fn drop(&mut self) {
        self.limiter.handshakes.lock().in_progress.remove(&self.number);
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    #[tokio::test]
    async fn only_the_oldest_handshake_is_evicted_and_only_at_the_limit() {
        let limiter = HandshakeLimiter::new(2);
        let (first, second) = (limiter.start(), limiter.start());
        assert_eq!(first.evicted().now_or_never(), None);
        drop(first);
        let third = limiter.start();
        assert_eq!(second.evicted().now_or_never(), None, "the first one had ended");
        let fourth = limiter.start();
        let reason = second.evicted().now_or_never().expect("evicted");
        assert!(reason.starts_with("more than 2 handshakes in progress"), "{reason}");
        assert_eq!(third.evicted().now_or_never(), None);
        assert_eq!(fourth.evicted().now_or_never(), None);
        drop((second, third, fourth));
        assert!(limiter.handshakes.lock().in_progress.is_empty());
    }
}
