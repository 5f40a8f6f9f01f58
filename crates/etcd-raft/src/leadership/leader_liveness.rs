//! When this member last heard from a leader.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::Instant;

/// Whether the leader is alive, by its messages. Openraft keeps naming a silent leader until another one is
/// elected. Cheap to clone.
#[derive(Clone)]
pub(crate) struct LeaderLiveness {
    shared: Arc<Shared>,
}

struct Shared {
    /// A leader that is silent for longer than this is lost.
    timeout: Duration,
    last: Mutex<Option<LastHeartbeat>>,
    /// When a quorum last confirmed this member as the leader.
    confirmed: Mutex<Option<Instant>>,
    epoch_started: Notify,
}

/// The latest message of a leader.
#[derive(Debug, Clone, Copy)]
struct LastHeartbeat {
    leader: u64,
    term: u64,
    at: Instant,
    /// A new epoch starts with each leader, with each term, and after each silence.
    epoch: u64,
    /// When a connection to this leader was last found broken.
    disconnected_at: Option<Instant>,
}

impl LeaderLiveness {
    pub(crate) fn new(timeout: Duration) -> LeaderLiveness {
        let (last, confirmed, epoch_started) = Default::default();
        LeaderLiveness { shared: Arc::new(Shared { timeout, last, confirmed, epoch_started }) }
    }

    /// Notes a message of the leader of this term.
    pub(crate) fn heartbeat(&self, leader: u64, term: u64) {
        if self.shared.heartbeat(leader, term, Instant::now()) {
            self.shared.epoch_started.notify_one();
        }
    }

    /// Notes when a quorum confirmed this member as the leader, if one has.
    pub(crate) fn confirmed(&self, at: Option<Instant>) {
        let mut confirmed = self.shared.confirmed.lock();
        *confirmed = at.max(*confirmed);
    }

    /// Whether any leader, this member included, was alive within the timeout.
    pub(crate) fn had_recent_leader(&self) -> bool {
        let last = self.last_heartbeat().max(*self.shared.confirmed.lock());
        last.is_some_and(|last| self.is_recent(last, Instant::now()))
    }

    /// Notes that a connection to this member broke.
    pub(crate) fn disconnected(&self, member: u64) {
        if let Some(last) = self.shared.last.lock().as_mut()
            && last.leader == member
        {
            last.disconnected_at = Some(Instant::now());
        }
    }

    /// Completes after an epoch has started, for one caller.
    pub(crate) async fn epoch_started(&self) {
        self.shared.epoch_started.notified().await;
    }

    /// The epoch of the leader of this term, if it is alive.
    pub(crate) fn epoch(&self, leader: u64, term: u64) -> Option<u64> {
        let last = (*self.shared.last.lock())?;
        let is_same = last.leader == leader && last.term == term;
        (is_same && self.is_recent(last.at, Instant::now())).then_some(last.epoch)
    }

    /// The leader of `term` or a later one that has sent a message within `time`.
    pub(crate) fn heard_within(&self, time: Duration, term: u64) -> Option<u64> {
        let last = (*self.shared.last.lock())?;
        (last.term >= term && last.at.elapsed() < time).then_some(last.leader)
    }

    /// When a leader last sent a message.
    pub(crate) fn last_heartbeat(&self) -> Option<Instant> {
        self.shared.last.lock().map(|last| last.at)
    }

    /// Whether this leader counted as alive at `moment` or later.
    pub(crate) fn was_alive_since(&self, leader: u64, moment: Instant) -> bool {
        let last = *self.shared.last.lock();
        last.is_some_and(|last| last.leader == leader && self.is_recent(last.at, moment))
    }

    /// Whether no connection to this leader was found broken since then.
    pub(crate) fn is_connected_since(&self, leader: u64, moment: Instant) -> bool {
        self.shared.last.lock().is_some_and(|last| {
            last.leader == leader && last.disconnected_at.is_none_or(|at| at < moment)
        })
    }

    /// Whether a leader that was heard or confirmed at `at` still counted as alive at `moment`.
    pub(crate) fn is_recent(&self, at: Instant, moment: Instant) -> bool {
        moment.saturating_duration_since(at) <= self.shared.timeout
    }
}

impl Shared {
    /// Returns whether an epoch starts.
    fn heartbeat(&self, leader: u64, term: u64, now: Instant) -> bool {
        let mut last = self.last.lock();
        let previous = *last;
        if previous.is_some_and(|previous| previous.term > term) {
            return false;
        }
        let was_silent = previous.is_some_and(|previous| now - previous.at > self.timeout);
        if let Some(last) = last.as_mut()
            && (last.leader, last.term, was_silent) == (leader, term, false)
        {
            last.at = now;
            return false;
        }
        let disconnected_at = match previous {
            Some(previous) if previous.leader == leader && !was_silent => previous.disconnected_at,
            Some(previous) if previous.leader == leader => Some(now),
            // Connections to other members were not tracked.
            _ => None,
        };
        let epoch = previous.map_or(0, |previous| previous.epoch) + 1;
        *last = Some(LastHeartbeat { leader, term, at: now, epoch, disconnected_at });
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TIMEOUT: Duration = Duration::from_secs(2);

    #[tokio::test(start_paused = true)]
    async fn a_silent_leader_is_lost_and_its_return_starts_an_epoch() {
        let liveness = LeaderLiveness::new(TIMEOUT);
        assert_eq!(liveness.epoch(1, 5), None);
        liveness.heartbeat(1, 5);
        assert_eq!(liveness.epoch(1, 5), Some(1));
        tokio::time::advance(TIMEOUT).await;
        liveness.heartbeat(1, 5);
        tokio::time::advance(TIMEOUT).await;
        assert_eq!(liveness.epoch(1, 5), Some(1), "its heartbeat came in time");
        tokio::time::advance(Duration::from_millis(1)).await;
        assert_eq!(liveness.epoch(1, 5), None);
        liveness.heartbeat(1, 5);
        assert_eq!(liveness.epoch(1, 5), Some(2));
    }

    #[tokio::test(start_paused = true)]
    async fn a_new_term_or_leader_starts_an_epoch() {
        let liveness = LeaderLiveness::new(TIMEOUT);
        liveness.heartbeat(1, 5);
        liveness.heartbeat(1, 6);
        assert_eq!((liveness.epoch(1, 5), liveness.epoch(1, 6)), (None, Some(2)));
        liveness.heartbeat(2, 7);
        assert_eq!((liveness.epoch(1, 6), liveness.epoch(2, 7)), (None, Some(3)));
    }

    #[tokio::test(start_paused = true)]
    async fn a_leader_is_connected_until_it_is_silent_or_a_connection_breaks() {
        let liveness = LeaderLiveness::new(TIMEOUT);
        let start = Instant::now();
        liveness.heartbeat(1, 5);
        assert!(liveness.is_connected_since(1, start));
        tokio::time::advance(TIMEOUT * 2).await;
        liveness.heartbeat(1, 5);
        assert!(!liveness.is_connected_since(1, start), "it was silent meanwhile");
        tokio::time::advance(TIMEOUT).await;
        let later = Instant::now();
        liveness.heartbeat(1, 5);
        assert!(liveness.is_connected_since(1, later));
        liveness.disconnected(2);
        assert!(liveness.is_connected_since(1, later), "another member's connection");
        liveness.disconnected(1);
        assert!(!liveness.is_connected_since(1, later));
        liveness.heartbeat(2, 6);
        assert!(liveness.is_connected_since(2, start), "no connection to the new leader broke");
    }

    #[tokio::test(start_paused = true)]
    async fn a_lost_leader_was_alive_until_the_timeout() {
        let liveness = LeaderLiveness::new(TIMEOUT);
        liveness.heartbeat(1, 5);
        let timeout = Instant::now() + TIMEOUT;
        tokio::time::advance(TIMEOUT * 4).await;
        assert!(liveness.was_alive_since(1, timeout));
        assert!(!liveness.was_alive_since(1, timeout + Duration::from_millis(1)));
        assert!(!liveness.was_alive_since(2, timeout));
    }
}
