//! Tables of situations, each with the start of its refusal or the new revision.

use etcd_membership::{ClusterId, InitialCluster};

use super::*;
use crate::Survivor::{Alone, InEachQuorum, MayLackWrites};
use crate::{AuthState, Host, UsersHash};

/// The beginning of 2027, and its revision.
const NOW: i64 = 1_798_761_600_000_000;
const CLOCK: i64 = 3_153_600_000_000;
const THREE: &str = "a=http://a:1,b=http://b:1,c=http://c:1";

/// A copy of the past 1, without authentication.
fn at(revision: i64) -> DataCopy {
    DataCopy { revision, cluster: Some(ClusterId(1)), history: Some(1), ..DataCopy::default() }
}

fn closed(copy: DataCopy, revision: u64) -> DataCopy {
    DataCopy { auth: AuthState { is_enabled: true, revision, users: None }, ..copy }
}

/// The member `a`, without data.
fn host(initial_cluster: &str) -> Host {
    let peer_urls = vec!["http://a:1".to_owned()];
    Host { name: "a".into(), peer_urls, initial_cluster: initial_cluster.into(), ..Host::default() }
}

fn in_place(initial_cluster: &str) -> Task {
    Task::RestoreInPlace(Box::new(host(initial_cluster)))
}

fn asked(task: Task, options: Options) -> Situation {
    Situation { task, options, now_micros: NOW, ..Situation::default() }
}

fn with_token() -> Options {
    Options { token: Some("t".into()), initial_cluster: Some(THREE.into()), ..Options::default() }
}

#[track_caller]
fn check(source: DataCopy, situation: &Situation, expected: Result<i64, &str>) {
    match (plan(source, situation), expected) {
        (Ok(plan), Ok(revision)) if plan.revision() == revision => {}
        (Err(refusal), Err(words)) if refusal.to_string().contains(words) => {}
        (found, _) => panic!("{found:?}, not {expected:?}, for {situation:?}"),
    }
}

#[test]
fn each_bump_goes_by_the_clock_and_keeps_14_digits_if_all_copies_do() {
    let ahead = Err("ahead of this host's clock");
    let in_30_years = NOW + 30 * 365 * 86_400_000_000;
    for (source, other, now_micros, expected) in [
        (7, 0, NOW, Ok(CLOCK)),
        (7, 0, NOW + 10, Ok(CLOCK + 1)),
        (7, 2_000_000_009, NOW, Ok(CLOCK)),
        (7, CLOCK - 1, NOW, Ok(CLOCK)),
        (7, CLOCK, in_30_years, Ok(97_761_600_000_000)),
        (7, NOW - 1, NOW, Ok(NOW)),
        (NOW - 1, 0, NOW, Ok(NOW)),
        (100_000_000_000_000, 0, NOW, Ok(NOW)),
        (7, CLOCK, NOW, ahead),
        (CLOCK, 0, NOW, ahead),
        (NOW, 0, NOW, ahead),
        (7, 0, 0, Err("clock shows the year 1970")),
        (7, NOW - 1, 0, Err("clock shows the year 1970")),
        (7, 0, in_30_years + 3653 * DAY_MICROS, Err("clock shows the year 2066")),
    ] {
        for task in [Task::RestoreAll, in_place(THREE), Task::Force(MayLackWrites)] {
            let base = Situation { task, now_micros, ..Situation::default() };
            let copies = || vec![at(other)];
            check(at(source), &Situation { earlier: copies(), ..base.clone() }, expected);
            check(at(source), &Situation { timelines: copies(), ..base.clone() }, expected);
            check(at(source), &Situation { others: copies(), ..base }, expected);
        }
    }
}

#[test]
fn a_given_bump_and_a_force_are_compared_with_the_backup() {
    for (task, token, bump, backup, expected) in [
        (Task::Force(InEachQuorum), None, None, 7, Ok(7)),
        (Task::Force(InEachQuorum), None, None, 8, Ok(CLOCK)),
        (Task::Force(MayLackWrites), None, Some(CLOCK as u64), CLOCK, Ok(CLOCK + 7)),
        (Task::Force(MayLackWrites), None, Some(2), 9, Err("served up to revision 9")),
        (Task::Force(InEachQuorum), None, Some(5), 7, Ok(12)),
        (Task::Force(Alone), None, Some(0), 7, Ok(7)),
        (Task::Force(Alone), None, None, 8, Err("alone already")),
        (in_place(THREE), None, Some(0), 9, Ok(7)),
        (in_place(THREE), None, Some(2), 9, Err("served up to revision 9")),
        (in_place(THREE), None, Some(u64::MAX), 9, Err("too large")),
        (Task::RestoreAll, None, Some(2), 9, Err("served up to revision 9")),
        (in_place(THREE), Some("t"), None, 7, Err("the same --bump-revision")),
        (Task::RestoreOne, None, None, 7, Err("the same --bump-revision")),
    ] {
        let token = token.map(str::to_owned);
        let options =
            Options { token, bump, initial_cluster: Some(THREE.into()), ..<_>::default() };
        check(at(7), &Situation { timelines: vec![at(backup)], ..asked(task, options) }, expected);
    }
}

#[test]
fn the_command_for_several_hosts_works_for_a_late_host_but_not_after_another_loss() {
    let used = Err("served up to revision 9");
    for (backup, age_seconds, has_running_peer, expected) in [
        (8, 3600, false, Ok(9)),
        (9, 3600, false, used),
        (9, 3600, true, Ok(9)),
        (9, 60, false, Ok(9)),
    ] {
        for task in [Task::RestoreOne, in_place(THREE)] {
            let options = Options { bump: Some(2), ..with_token() };
            let written_micros = Some(NOW - age_seconds * 1_000_000);
            let copies = || vec![DataCopy { written_micros, ..at(backup) }];
            let base = Situation { has_running_peer, ..asked(task, options) };
            check(at(7), &Situation { timelines: copies(), ..base.clone() }, expected);
            check(at(7), &Situation { others: copies(), ..base }, expected);
        }
    }
}

#[test]
fn a_token_without_a_bump_gets_the_same_advice_whatever_the_clock_shows() {
    for now_micros in [0, NOW, NOW + 1000] {
        let situation = Situation { now_micros, ..asked(in_place(THREE), with_token()) };
        let Err(Refusal::TokenWithoutBump(options)) = plan(at(7), &situation) else {
            panic!("no advice at {now_micros}");
        };
        check(at(7), &asked(in_place(THREE), *options), Ok(1_000_000_007));
    }
}

#[test]
fn the_clock_is_not_trusted_beside_an_unreadable_timeline_or_a_much_later_write() {
    let given = Options { bump: Some(2), ..Options::default() };
    let advice = format!("at most 14 digits, give --bump-revision={}.", CLOCK - 7);
    let written = |micros| DataCopy { written_micros: Some(NOW + micros), ..at(7) };
    for (source, unreadable, options, expected) in [
        (at(7), 1, Options::default(), Err(advice.as_str())),
        (at(7), 1, given.clone(), Ok(9)),
        (at(NOW - 1), 1, Options::default(), Ok(NOW)),
        (written(DAY_MICROS - 1), 0, Options::default(), Ok(CLOCK)),
        (written(DAY_MICROS), 0, Options::default(), Err("ahead of this host's clock")),
        (written(DAY_MICROS), 0, given, Ok(9)),
    ] {
        let unreadable = vec!["it is damaged".to_owned(); unreadable];
        check(source, &Situation { unreadable, ..asked(Task::RestoreAll, options) }, expected);
    }
}

#[test]
fn access_stays_closed_unless_the_operator_has_opened_it() {
    let anew = |revision| DataCopy { history: Some(2), ..at(revision) };
    let of_etcd = |revision| DataCopy { revision, ..DataCopy::default() };
    let old = |revision| DataCopy { history: None, ..at(revision) };
    let restored =
        |revision| DataCopy { cluster: Some(ClusterId(2)), history: Some(3), ..at(revision) };
    let users = |copy, revision, hash| {
        let auth = AuthState { is_enabled: true, revision, users: Some(UsersHash(hash)) };
        DataCopy { auth, ..copy }
    };
    let off = Err("authentication is off");
    let changed = Err("users or roles have changed");
    for (source, copies, expected) in [
        (closed(at(7), 3), vec![closed(at(9), 3)], Ok(CLOCK)),
        (closed(at(7), 3), vec![closed(at(9), 4)], changed),
        (at(7), vec![closed(at(9), 4)], off),
        (at(7), vec![at(9), closed(at(8), 4)], Ok(CLOCK)),
        (at(7), vec![anew(CLOCK - 1), closed(at(8), 4)], Ok(CLOCK)),
        (anew(7), vec![anew(9), closed(at(8), 4)], Ok(CLOCK)),
        (at(7), vec![anew(9), closed(at(8), 4)], off),
        (of_etcd(7), vec![anew(9), closed(at(8), 4)], off),
        (at(7), vec![at(6), closed(at(8), 4)], off),
        // A snapshot without a history id fits a cluster that was bootstrapped again.
        (old(7), vec![anew(9), closed(restored(CLOCK - 9), 4)], off),
        // A restore with --old-users can be less than a second's worth of revisions ahead.
        (at(CLOCK - 9), vec![anew(CLOCK - 1), closed(at(CLOCK - 8), 4)], Ok(CLOCK)),
        // Auth revisions of different pasts say nothing.
        (users(at(7), 5, 1), vec![users(restored(9), 4, 2)], changed),
        (users(at(7), 4, 1), vec![users(restored(9), 4, 2)], changed),
        (users(at(7), 4, 1), vec![users(restored(9), 6, 1)], Ok(CLOCK)),
        (users(at(7), 5, 1), vec![closed(restored(9), 4)], changed),
        (users(at(7), 4, 1), vec![closed(restored(9), 4)], Ok(CLOCK)),
        // The source is the later past, or the other one is a new cluster that waits for it.
        (users(restored(9), 5, 1), vec![users(at(7), 4, 2)], Ok(CLOCK)),
        (users(at(7), 5, 1), vec![users(anew(1), 3, 2)], Ok(CLOCK)),
    ] {
        for task in [in_place(THREE), Task::Force(MayLackWrites)] {
            let base = asked(task, Options::default());
            check(source.clone(), &Situation { earlier: copies.clone(), ..base.clone() }, expected);
            let mut situation = Situation { timelines: copies.clone(), ..base };
            check(source.clone(), &situation, expected);
            situation.options.wants_old_users = true;
            check(source.clone(), &situation, Ok(CLOCK));
        }
    }
}

#[test]
fn the_members_come_from_the_data_or_from_complete_settings() {
    let two = "a=http://a:1,b=http://b:1";
    let stored = InitialCluster::parse(THREE).and_then(|it| it.members("t")).unwrap();
    let mut members = Vec::from_iter(stored.iter().cloned());
    members.iter_mut().for_each(|it| it.is_learner = it.name == "c");
    for (host, expected) in [
        (host(THREE), Some(THREE)),
        (host("a=http://a:1"), Some("a=http://a:1")),
        (Host { members, ..host(THREE) }, Some(two)),
        (Host { has_joined: true, ..host(THREE) }, None),
        (Host { known_peers: vec!["http://d:1".into()], ..host(THREE) }, None),
        (host(""), None),
    ] {
        let plan = plan(at(7), &asked(Task::RestoreInPlace(Box::new(host)), Options::default()));
        assert_eq!(plan.ok().and_then(|it| it.options.initial_cluster).as_deref(), expected);
    }
}

#[test]
fn another_host_makes_the_same_plan_or_refuses() {
    let snapshot = DataCopy { index: Some(9), users_index: 9, ..at(7) };
    let state = DataCopy { timeline: Some("t-1".into()), users_index: 12, ..snapshot.clone() };
    let age = Options { to_time: Some("1h".into()), ..Options::default() };
    let old = Options { to_revision: Some(7), wants_old_users: true, ..Options::default() };
    for (source, options, flags) in [
        (&snapshot, Options::default(), "--to-revision=7 --users-index=9 --bump-revision="),
        (&state, age, "--timeline=t-1 --to-index=9 --users-index=12 --bump-revision="),
        (&state, old, "--timeline=t-1 --to-revision=7 --bump-revision="),
    ] {
        let first = plan(source.clone(), &asked(in_place(THREE), options)).unwrap().options;
        assert!(first.flags().join(" ").starts_with(flags), "{first:?}");
        let mut other = Situation { now_micros: 0, ..asked(in_place(""), first.clone()) };
        assert_eq!(plan(source.clone(), &other).unwrap().options, first);
        if source.timeline.is_none() {
            check(DataCopy { revision: 8, ..snapshot.clone() }, &other, Err("copy the file"));
            check(DataCopy { users_index: 8, ..snapshot.clone() }, &other, Err("copy the file"));
        }
        other.earlier = vec![at(CLOCK)];
        check(source.clone(), &other, Err("has served up to"));
    }
}
