//! Decides how long the leader keeps old entries for a follower that lacks them.
//!
//! Openraft postpones a purge while it sends the entries to any follower. That spares a briefly slow
//! one a snapshot, but one whose disk is full or hangs would make the leader's log grow without end.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::Instant;

use crate::log::retention_pins::RetentionPins;

/// The followers that lacked entries of the last purge.
pub(crate) struct LaggingFollowers {
    /// How long one may acknowledge nothing.
    stall_timeout: Duration,
    lags: BTreeMap<u64, Lag>,
}

#[derive(Clone, Copy)]
struct Lag {
    matched: Option<u64>,
    matched_at: Instant,
    /// [`RetentionPins::appended`] when it began.
    appended: u64,
}

impl LaggingFollowers {
    pub(crate) fn new(stall_timeout: Duration) -> LaggingFollowers {
        LaggingFollowers { stall_timeout, lags: BTreeMap::new() }
    }

    /// Takes the followers that lack entries of this purge, with their last indexes. Returns those that have
    /// stalled, or have lagged while more was appended than a snapshot may pin.
    pub(crate) fn overdue(
        &mut self,
        lagging: impl IntoIterator<Item = (u64, Option<u64>)>,
        pins: &RetentionPins,
    ) -> Vec<u64> {
        let (now, earlier) = (Instant::now(), std::mem::take(&mut self.lags));
        let mut overdue = Vec::new();
        for (member, matched) in lagging {
            let new = Lag { matched, matched_at: now, appended: pins.appended() };
            let lag = match earlier.get(&member) {
                Some(lag) if lag.matched == matched => *lag,
                Some(lag) => Lag { appended: lag.appended, ..new },
                None => new,
            };
            if now - lag.matched_at > self.stall_timeout || !pins.can_keep_since(lag.appended) {
                overdue.push(member);
            } else {
                self.lags.insert(member, lag);
            }
        }
        overdue
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_follower_may_lag_while_it_advances_and_the_log_is_not_too_large() {
        let (mut followers, pins) =
            (LaggingFollowers::new(Duration::from_secs(5)), RetentionPins::default());
        let mut overdue_after = async |seconds, lagging: &[(u64, u64)]| {
            tokio::time::advance(Duration::from_secs(seconds)).await;
            followers.overdue(lagging.iter().map(|(id, matched)| (*id, Some(*matched))), &pins)
        };
        assert_eq!(overdue_after(0, &[(1, 10), (2, 10), (3, 10)]).await, [0; 0]);
        assert_eq!(overdue_after(4, &[(1, 10), (2, 11)]).await, [0; 0]);
        assert_eq!(overdue_after(4, &[(1, 10), (2, 12), (3, 10)]).await, [1]);
        pins.record_appended(2 << 30);
        assert_eq!(overdue_after(1, &[(1, 10), (2, 13)]).await, [2]);
    }

    #[test]
    fn a_slow_follower_gets_at_most_half_of_a_small_disk() {
        let (mut followers, pins) =
            (LaggingFollowers::new(Duration::MAX), RetentionPins::default());
        let overdue_at = (1..400_u64).find(|kept_mib| {
            pins.record_appended(1 << 20);
            pins.set_free_bytes((400 - kept_mib) << 20);
            followers.overdue([(1, Some(*kept_mib))], &pins) == [1]
        });
        assert_eq!(overdue_at, Some(201));
    }
}
