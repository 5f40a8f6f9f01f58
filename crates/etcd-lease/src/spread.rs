//! Spreads the expiries of leases, so that not too many expire at once.

use std::time::Duration;

use crate::clock::Timestamp;

/// Fewer leases than this are not spread, as this many can be revoked in a second (etcd's number).
pub(crate) const SPREAD_MIN: usize = 1000;

/// How many leases may expire in a second after a change of the leader: three quarters of those
/// that can be revoked (etcd's number). The rest is left for new leases.
const EXPIRIES_PER_SECOND: u32 = 750;

/// Delays expiries until no more than [`EXPIRIES_PER_SECOND`] are in a second. They must be sorted,
/// and stay so.
pub(crate) fn spread(expiries: &mut [(Timestamp, i64)]) {
    let distance = Duration::from_secs(1) / EXPIRIES_PER_SECOND;
    let mut next_free = Timestamp::ZERO;
    for (expiry, _) in expiries {
        *expiry = next_free.max(*expiry);
        next_free = expiry.after(distance);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(milliseconds: u64) -> Timestamp {
        Timestamp::ZERO.after(Duration::from_millis(milliseconds))
    }

    #[test]
    fn simultaneous_expiries_are_spread() {
        let mut expiries: Vec<_> = (0..3000).map(|id| (at(10_000), id)).collect();
        spread(&mut expiries);
        assert_eq!(expiries[0].0, at(10_000));
        assert!(expiries.iter().all(|(expiry, _)| *expiry <= at(14_000)));
        for pair in expiries.windows(751) {
            assert!(
                pair[750].0.seconds_from_rounded_up(pair[0].0) >= 1,
                "more than 750 in a second"
            );
        }
    }

    #[test]
    fn expiries_that_are_far_apart_are_not_changed() {
        let apart: Vec<_> = (0..10).map(|id| (at(id * 100), id as i64)).collect();
        let mut expiries = apart.clone();
        spread(&mut expiries);
        assert_eq!(expiries, apart);
    }
}
