//! Tests of a leader that has had no quorum for a while.

use super::*;

#[test]
fn leases_get_back_the_time_without_a_quorum_once() {
    let mut harness = Harness::leading();
    let seconds = Duration::from_secs;
    harness.grant(7, 10);
    harness.wait(12.0);
    harness.lessor.set_time_without_quorum(2, seconds(5));
    assert_eq!(harness.due(), [7], "that was another term");
    harness.grant(8, 10);
    for total in [5, 3, 5] {
        harness.lessor.set_time_without_quorum(1, seconds(total));
    }
    assert_eq!((harness.remaining(7), harness.due()), (3, vec![]));
    assert_eq!(harness.remaining(8), 11, "no more than after an election");
    harness.wait(3.0);
    assert_eq!(harness.due(), [7]);
}

#[test]
fn a_lease_of_an_earlier_term_gets_that_time_too() {
    let mut harness = Harness::new();
    harness.grant(7, 10);
    harness.promote(2);
    harness.wait(6.0);
    harness.lessor.set_time_without_quorum(2, Duration::from_secs(2));
    assert_eq!(harness.remaining(7), 7);
}
