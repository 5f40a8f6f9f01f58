//! The attempts to open a stream to one member.
//!
//! An attempt that takes long may be slow, or its packets may be lost. So it goes on, and further ones run beside it.

use std::time::Duration;

use etcd_leadership::Timing;
use futures_util::future::{BoxFuture, FutureExt as _};
use tokio::time::{Instant, sleep, timeout};
use tonic::Status;

/// What an attempt has opened, and how long that took.
pub type Opened<T> = Result<(T, Duration), Status>;

/// At most two attempts run at a time: the oldest, and the latest.
pub struct Attempts<T> {
    timing: Timing,
    /// An attempt for which calls have stopped waiting.
    slow: Option<BoxFuture<'static, Opened<T>>>,
}

impl<T: 'static> Attempts<T> {
    /// No attempt runs yet.
    pub fn new(timing: Timing) -> Attempts<T> {
        Attempts { timing, slow: None }
    }

    /// Makes an attempt. Returns its result or that of the slow one, or fails after [`Timing::redial_after`].
    pub async fn attempt(
        &mut self,
        open: impl Future<Output = Result<T, Status>> + Send + 'static,
    ) -> Opened<T> {
        let (start, timing) = (Instant::now(), self.timing);
        let late = || Status::unavailable("no answer in time");
        let finish =
            move |opened: Result<_, _>| Ok((opened.unwrap_or(Err(late()))?, start.elapsed()));
        let mut attempt = timeout(timing.max_wait(), open).map(finish).boxed();
        tokio::select! {
            biased;
            opened = self.slow() => opened,
            opened = &mut attempt => opened.inspect(|_| self.slow = None),
            () = sleep(timing.redial_after()) => {
                self.slow.get_or_insert(attempt);
                Err(late())
            }
        }
    }

    /// Completes when the slow attempt ends, and never if there is none. It can be cancelled and called again.
    pub async fn slow(&mut self) -> Opened<T> {
        let Some(slow) = &mut self.slow else { return std::future::pending().await };
        let opened = slow.await;
        self.slow = None;
        opened
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    /// The seconds until a stream is open, if the attempts take this many seconds each.
    async fn seconds_until_open(mut seconds: impl Iterator<Item = u32>) -> u64 {
        let timing =
            Timing { heartbeat_interval: SECOND / 10, election_timeout: SECOND, pre_vote: true };
        let (mut attempts, start) = (Attempts::new(timing), Instant::now());
        let mut open = || sleep(SECOND * seconds.next().expect("another attempt")).map(Ok);
        while attempts.attempt(open()).await.is_err() {}
        start.elapsed().as_secs()
    }

    #[tokio::test(start_paused = true)]
    async fn a_slow_attempt_counts_and_a_lost_one_delays_no_other() {
        assert_eq!(seconds_until_open([7; 10].into_iter()).await, 7);
        assert_eq!(seconds_until_open([1000, 1000, 1000, 0].into_iter()).await, 3);
        assert!(seconds_until_open([1000].into_iter().chain([7; 40])).await <= 28);
    }
}
