//! Batches lease renewals, so that many share one call of the leader and one confirmation.

use std::collections::VecDeque;

use parking_lot::Mutex;
use tokio::sync::oneshot;
use tokio::time::Instant;

use crate::lease::fast_lane::{FastLane, InLane};

/// The most renewals in a batch. It limits the renewals of a round trip, which may take 100 ms.
const BATCH_SIZE: usize = 8192;
/// The most batches in flight, so that a single renewal need not wait for the response to another one.
const MAX_SENDERS: usize = 4;

/// The leader's response to one renewal of a batch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum BatchedRenewal {
    /// The lease is renewed for this time to live, in seconds.
    Renewed(i64),
    /// The renewal takes more than a batch allows, and must be sent alone.
    SendAlone,
    /// The member that was asked does not lead, or did not respond.
    Failed,
}

impl BatchedRenewal {
    /// The leader returns zero for a lease that it has not renewed.
    pub(crate) fn with_ttl(ttl_seconds: i64) -> BatchedRenewal {
        match ttl_seconds {
            1.. => BatchedRenewal::Renewed(ttl_seconds),
            _ => BatchedRenewal::SendAlone,
        }
    }
}

/// A renewal that waits for its batch.
pub(crate) struct PendingRenewal {
    pub(crate) id: i64,
    pub(crate) deadline: Instant,
    pub(crate) response: oneshot::Sender<BatchedRenewal>,
}

/// The renewals that wait for a batch. Each client stream has a bounded number of them.
#[derive(Default)]
pub(crate) struct KeepAliveBatcher {
    state: Mutex<State>,
    lane: FastLane,
}

#[derive(Default)]
struct State {
    pending: VecDeque<PendingRenewal>,
    /// Tasks that send batches.
    senders: usize,
}

/// Whether the caller has to start a task that sends batches.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum SenderTask {
    Start,
    /// As many as allowed are running.
    Running,
}

impl KeepAliveBatcher {
    /// Lets a caller send its renewal by itself, if no other is on its way.
    pub(crate) fn alone(&self) -> Option<InLane<'_>> {
        let is_idle = self.state.lock().senders == 0;
        is_idle.then(|| self.lane.enter())?
    }

    /// Queues a renewal.
    pub(crate) fn push(
        &self,
        id: i64,
        deadline: Instant,
    ) -> (oneshot::Receiver<BatchedRenewal>, SenderTask) {
        let (sender, response) = oneshot::channel();
        let mut state = self.state.lock();
        state.pending.push_back(PendingRenewal { id, deadline, response: sender });
        if state.senders == MAX_SENDERS {
            return (response, SenderTask::Running);
        }
        state.senders += 1;
        (response, SenderTask::Start)
    }

    /// Takes the next batch, the oldest renewals first. An empty batch ends the task that takes it.
    pub(crate) fn take(&self) -> Vec<PendingRenewal> {
        let mut state = self.state.lock();
        // Renewals whose caller has gone need no response.
        state.pending.retain(|renewal| !renewal.response.is_closed());
        let count = state.pending.len().min(BATCH_SIZE);
        if count == 0 {
            state.senders -= 1;
        }
        state.pending.drain(..count).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ids(batch: &[PendingRenewal]) -> Vec<i64> {
        batch.iter().map(|renewal| renewal.id).collect()
    }

    #[test]
    fn renewals_are_batched_once_all_senders_are_running() {
        let batcher = KeepAliveBatcher::default();
        for id in 1..=4 {
            assert_eq!(batcher.push(id, Instant::now()).1, SenderTask::Start);
        }
        // Nobody waits for these responses, so the first sender finds nothing and ends.
        assert!(batcher.take().is_empty());
        let (_response, task) = batcher.push(5, Instant::now());
        assert_eq!((task, ids(&batcher.take())), (SenderTask::Start, vec![5]));
        let pending = [6, 7, 6].map(|id| batcher.push(id, Instant::now()));
        assert!(pending.iter().all(|(_, task)| *task == SenderTask::Running));
        assert_eq!(ids(&batcher.take()), [6, 7, 6]);
        for _ in 0..4 {
            assert!(batcher.take().is_empty());
        }
        let pending: Vec<_> = (8..=12).map(|id| batcher.push(id, Instant::now())).collect();
        let started = pending.iter().filter(|(_, task)| *task == SenderTask::Start).count();
        assert_eq!(started, 4, "all senders had ended");
    }

    #[test]
    fn a_renewal_whose_caller_has_gone_is_not_sent() {
        let batcher = KeepAliveBatcher::default();
        drop(batcher.push(1, Instant::now()));
        let _response = batcher.push(2, Instant::now());
        assert_eq!(ids(&batcher.take()), [2]);
        drop(batcher.push(3, Instant::now()));
        assert!(batcher.take().is_empty());
    }

    #[test]
    fn a_batch_has_a_bounded_size() {
        let batcher = KeepAliveBatcher::default();
        let pending: Vec<_> = (0..9000).map(|id| batcher.push(id, Instant::now())).collect();
        assert!(ids(&batcher.take()).into_iter().eq(0..8192));
        assert!(ids(&batcher.take()).into_iter().eq(8192..9000));
        assert_eq!(pending.len(), 9000);
    }
}
