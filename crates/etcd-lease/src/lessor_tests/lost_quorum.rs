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

#[test]
#[expect(deprecated, reason = "released programs call it")]
fn expiries_start_anew_after_a_long_time_without_a_confirmation() {
    let mut harness = Harness::leading();
    let seconds = Duration::from_secs_f64;
    harness.grant(7, 2);
    harness.wait(1.0);
    harness.lessor.confirm(1, Duration::ZERO);
    assert_eq!(harness.remaining(7), 1);
    harness.wait(1.5);
    let due = harness.lessor.due(500, RETRY);
    assert_eq!(due.ids, [7]);
    harness.lessor.confirm(2, Duration::ZERO);
    assert_eq!(harness.lessor.expired(due), [7], "that was another term");
    let due = Due { term: 1, ids: vec![7] };
    // The quorum was asked early enough, although it answers only now.
    harness.lessor.confirm(1, seconds(0.6));
    assert_eq!(harness.lessor.expired(due), [7]);
    harness.wait(0.5);
    harness.lessor.confirm(1, Duration::ZERO);
    assert_eq!((harness.remaining(7), harness.due()), (3, vec![]));
    assert!(harness.lessor.expired(Due { term: 1, ids: vec![7] }).is_empty());
    harness.wait(3.0);
    assert_eq!(harness.due(), [7]);
}
