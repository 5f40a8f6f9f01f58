//! Shares one confirmation of the leader by a quorum among all callers that wait for one.

use etcd_raft::Position;
use parking_lot::Mutex;
use tokio::sync::oneshot;

use crate::lease::fast_lane::{FastLane, InLane};

/// The channel of a caller. It gets the term in which this member leads and the commit index, or `None` if
/// no quorum confirms that this member leads.
pub(crate) type Waiter = oneshot::Sender<Option<Position>>;

/// The callers that wait for the next confirmation. They share one request at a time.
#[derive(Default)]
pub(crate) struct Confirmations {
    state: Mutex<State>,
    lane: FastLane,
}

#[derive(Default)]
struct State {
    waiters: Vec<Waiter>,
    is_requesting: bool,
}

impl Confirmations {
    /// Lets a caller request a confirmation for itself, if no other is being requested.
    pub(crate) fn alone(&self) -> Option<InLane<'_>> {
        let is_idle = !self.state.lock().is_requesting;
        is_idle.then(|| self.lane.enter())?
    }

    /// Adds a caller. Returns whether it has to start the task that requests confirmations.
    pub(crate) fn push(&self) -> (oneshot::Receiver<Option<Position>>, bool) {
        let (sender, confirmation) = oneshot::channel();
        let mut state = self.state.lock();
        state.waiters.push(sender);
        let was_requesting = std::mem::replace(&mut state.is_requesting, true);
        (confirmation, !was_requesting)
    }

    /// Takes the callers that the next confirmation is for. If there are none, the task ends.
    pub(crate) fn take(&self) -> Vec<Waiter> {
        let mut state = self.state.lock();
        let waiters = std::mem::take(&mut state.waiters);
        state.is_requesting = !waiters.is_empty();
        waiters
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_lone_caller_asks_by_itself() {
        let confirmations = Confirmations::default();
        let first = confirmations.alone().expect("nobody else asks");
        assert!(confirmations.alone().is_none());
        assert!(confirmations.push().1, "the second caller does not wait for the first");
        drop(first);
        assert!(confirmations.alone().is_none(), "the task is running");
        while !confirmations.take().is_empty() {}
        assert!(confirmations.alone().is_some());
    }

    #[test]
    fn callers_that_come_during_a_request_share_the_next_one() {
        let confirmations = Confirmations::default();
        let (_first, must_start) = confirmations.push();
        assert!(must_start);
        assert_eq!(confirmations.take().len(), 1);
        let waiters = [(); 3].map(|()| confirmations.push());
        assert!(waiters.iter().all(|(_, must_start)| !must_start), "the task is running");
        assert_eq!(confirmations.take().len(), 3);
        assert!(confirmations.take().is_empty());
        assert!(confirmations.push().1, "the task has ended");
    }
}
