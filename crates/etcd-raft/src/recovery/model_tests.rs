//! Checks the model exhaustively within bounds.

use stateright::{Checker as _, HasDiscoveries, Model as _};

use super::model::{Defect, FRESH_READS, ONE_HISTORY, Protocol, Step};

/// Three members that have grown from one.
const GROWN: Protocol = Protocol {
    members: 3,
    first_entries: &[0b001, 0b011, 0b111],
    campaigns: 1,
    losses: 1,
    proposals: 1,
    defect: None,
};
/// Five members, of which one is behind.
const FIVE: Protocol =
    Protocol { members: 5, first_entries: &[0b11111; 2], losses: 2, proposals: 0, ..GROWN };

/// Three members, of which two lose their data.
const TWO_LOSSES: Protocol = Protocol { first_entries: &[0b111], losses: 2, proposals: 0, ..GROWN };

/// Two voters, and enough changes to replace one in any order: an addition, a promotion and a removal.
const REPLACED: Protocol = Protocol { first_entries: &[0b011], losses: 0, proposals: 3, ..GROWN };

/// The shortest run that violates safety.
fn counterexample(protocol: Protocol, defect: Defect) -> Vec<(Step, usize, usize)> {
    let checker = Protocol { defect: Some(defect), ..protocol }.checker();
    let property = if defect == Defect::LearnersConfirmReads { FRESH_READS } else { ONE_HISTORY };
    let checker = checker.finish_when(HasDiscoveries::AnyOf([property].into())).spawn_bfs().join();
    checker.discovery(property).expect("the defect is found").into_actions()
}

/// `ETCD_TEST_LARGE_MODELS` adds the larger bounds, which need an optimized build.
#[test]
fn no_order_of_steps_gives_two_histories() {
    let mut bounds = vec![GROWN, REPLACED, TWO_LOSSES];
    if std::env::var_os("ETCD_TEST_LARGE_MODELS").is_some() {
        bounds.extend([
            Protocol { campaigns: 2, losses: 2, ..GROWN },
            Protocol { first_entries: &[0b001], proposals: 4, ..GROWN },
            Protocol { members: 4, first_entries: &[0b111], proposals: 2, ..GROWN },
        ]);
    }
    for protocol in bounds {
        let checker = protocol.clone().checker().spawn_dfs().join();
        println!("{} states: {protocol:?}", checker.unique_state_count());
        checker.assert_properties();
    }
}

#[test]
fn a_first_member_that_campaigns_while_it_replays_the_log_is_found() {
    let steps = counterexample(
        Protocol { campaigns: 2, proposals: 0, ..GROWN },
        Defect::CampaignsWhileCatchingUp,
    );
    assert!(steps.contains(&(Step::Wipe, 0, 0)), "{steps:?}");
    assert_eq!(steps.last(), Some(&(Step::Campaign, 0, 0)), "it elects itself: {steps:?}");
}

#[test]
fn two_members_that_vote_without_their_data_are_found() {
    let steps = counterexample(FIVE, Defect::VotesWithoutData);
    assert!(steps.contains(&(Step::Campaign, 4, 4)), "the member that is behind wins: {steps:?}");
}

#[test]
fn a_rejoin_through_a_deposed_leader_is_found() {
    let steps = counterexample(GROWN, Defect::RejoinsBeforeTheCommit);
    assert!(steps.iter().any(|(step, ..)| *step == Step::EndRejoinPoint), "{steps:?}");
}

#[test]
fn a_read_replica_that_confirms_a_deposed_leader_is_found() {
    let protocol = Protocol { members: 4, first_entries: &[0b111], losses: 0, ..GROWN };
    let steps = counterexample(protocol, Defect::LearnersConfirmReads);
    assert!(steps.contains(&(Step::Change, 0, 3)), "a learner is added: {steps:?}");
}

#[test]
fn two_wiped_members_that_trust_a_deposed_leader_are_found() {
    let steps =
        counterexample(Protocol { campaigns: 2, ..TWO_LOSSES }, Defect::TrustsADeposedLeader);
    assert!(steps.iter().any(|(step, ..)| *step == Step::Survey), "{steps:?}");
}

#[test]
fn a_wiped_member_that_takes_itself_for_new_is_found() {
    let steps = counterexample(GROWN, Defect::TrustsAnEmptyMember);
    assert!(steps.iter().any(|(step, id, _)| *step == Step::Wipe && *id > 0), "{steps:?}");
}
