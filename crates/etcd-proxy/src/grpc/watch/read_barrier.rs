//! Lets many callers share one linearizable read.

use std::sync::atomic::{AtomicU64, Ordering::SeqCst};

use tokio::sync::Mutex;
use tonic::Status;

/// Invariant: each caller gets the result of a read that began after it had arrived.
pub(super) struct ReadBarrier {
    /// How many reads have begun.
    begun: AtomicU64,
    /// The number and the result of the last read that has ended. It is locked during a read.
    last: Mutex<(u64, Result<(), Status>)>,
}

impl ReadBarrier {
    pub(super) fn new() -> ReadBarrier {
        ReadBarrier { begun: AtomicU64::new(0), last: Mutex::new((0, Ok(()))) }
    }

    /// Others wait for this future, so it must be polled until it ends or is dropped.
    pub(super) async fn pass(
        &self,
        read: impl Future<Output = Result<(), Status>>,
    ) -> Result<(), Status> {
        let arrived = self.begun.load(SeqCst);
        let mut last = self.last.lock().await;
        if last.0 <= arrived {
            let number = self.begun.fetch_add(1, SeqCst) + 1;
            *last = (number, read.await);
        }
        last.1.clone()
    }
}

#[cfg(test)]
mod tests {
    use futures_util::future::join_all;

    use super::*;

    #[tokio::test]
    async fn those_who_arrive_during_a_read_share_the_next_one() {
        let barrier = ReadBarrier::new();
        let read = async |number: usize| {
            tokio::task::yield_now().await;
            Err(Status::unavailable(number.to_string()))
        };
        let results = join_all((0..4).map(|number| barrier.pass(read(number)))).await;
        let reads = results.into_iter().map(|it| it.unwrap_err().message().to_owned());
        assert_eq!(Vec::from_iter(reads), ["0", "1", "1", "1"]);
    }
}
