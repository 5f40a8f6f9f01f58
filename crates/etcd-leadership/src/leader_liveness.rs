//! When this member last heard from a leader. Openraft keeps naming a silent leader until another one is elected.

use std::time::Duration;

use tokio::time::Instant;

pub(super) struct LeaderLiveness {
    /// A leader that is silent for longer than this is lost.
    timeout: Duration,
    last: Option<LastHeartbeat>,
}

/// The latest message of a leader.
#[derive(Debug, Clone, Copy)]
pub(super) struct LastHeartbeat {
    pub(super) leader: u64,
    pub(super) term: u64,
    pub(super) at: Instant,
    /// A new epoch starts with each leader, with each term, and after each silence.
    pub(super) epoch: u64,
    /// When a connection to this leader was last found broken.
    disconnected_at: Option<Instant>,
}

impl LeaderLiveness {
    pub(super) fn new(timeout: Duration) -> LeaderLiveness {
        LeaderLiveness { timeout, last: None }
    }

    /// Notes a message of the leader of this term. Returns whether an epoch starts.
    pub(super) fn heartbeat(&mut self, now: Instant, leader: u64, term: u64) -> bool {
        let previous = self.last;
        if previous.is_some_and(|previous| previous.term > term) {
            return false;
        }
        let was_silent = previous.is_some_and(|previous| !self.is_recent(previous.at, now));
        if let Some(last) = &mut self.last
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
        self.last = Some(LastHeartbeat { leader, term, at: now, epoch, disconnected_at });
        true
    }

    pub(super) fn disconnected(&mut self, now: Instant, member: u64) {
        if let Some(last) = self.last.as_mut().filter(|last| last.leader == member) {
            last.disconnected_at = Some(now);
        }
    }

    pub(super) fn last(&self) -> Option<LastHeartbeat> {
        self.last
    }

    pub(super) fn last_heartbeat(&self) -> Option<Instant> {
        self.last.map(|last| last.at)
    }

    pub(super) fn last_heartbeat_of(&self, leader: u64) -> Option<Instant> {
        self.last.filter(|last| last.leader == leader).map(|last| last.at)
    }

    pub(super) fn is_connected_since(&self, leader: u64, moment: Instant) -> bool {
        self.last.is_some_and(|last| {
            last.leader == leader && last.disconnected_at.is_none_or(|at| at < moment)
        })
    }

    /// Whether a leader that was heard or confirmed at `at` still counted as alive at `moment`.
    pub(super) fn is_recent(&self, at: Instant, moment: Instant) -> bool {
        moment.saturating_duration_since(at) <= self.timeout
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TIMEOUT: Duration = Duration::from_secs(2);

    #[test]
    fn an_epoch_starts_after_a_silence_and_with_each_term() {
        let (start, mut liveness) = (Instant::now(), LeaderLiveness::new(TIMEOUT));
        assert!(liveness.heartbeat(start, 1, 5));
        assert!(!liveness.heartbeat(start + TIMEOUT, 1, 5));
        let late = start + TIMEOUT * 2 + Duration::from_millis(1);
        assert!(liveness.heartbeat(late, 1, 5) && liveness.heartbeat(late, 1, 6));
        assert_eq!(liveness.last().map(|last| last.epoch), Some(3));
        assert!(!liveness.heartbeat(late, 2, 5), "an outdated leader");
    }

    #[test]
    fn a_leader_is_connected_until_it_is_silent_or_a_connection_breaks() {
        let (start, mut liveness) = (Instant::now(), LeaderLiveness::new(TIMEOUT));
        liveness.heartbeat(start, 1, 5);
        assert!(liveness.is_connected_since(1, start));
        liveness.heartbeat(start + TIMEOUT * 2, 1, 5);
        assert!(!liveness.is_connected_since(1, start), "it was silent meanwhile");
        let later = start + TIMEOUT * 3;
        liveness.heartbeat(later, 1, 5);
        liveness.disconnected(later, 2);
        assert!(liveness.is_connected_since(1, later), "another member's connection");
        liveness.disconnected(later, 1);
        assert!(!liveness.is_connected_since(1, later));
        liveness.heartbeat(later, 2, 6);
        assert!(liveness.is_connected_since(2, start), "no connection to the new leader broke");
    }
}
