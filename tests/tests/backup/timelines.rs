//! Other clusters, old data and pauses of the backup never harm what is archived.

use std::process::Command;

use etcd_tests::Signal;

use super::setup::{Setup, assert_fails, now};

#[test]
fn an_empty_cluster_with_the_same_id_neither_replaces_nor_expires_the_backup() {
    let mut setup = Setup::start(1);
    let timeline = setup.archive.wait_for(setup.upload(3));
    let (state, between) = (setup.state(), now());
    setup.member().kill();
    setup.member().delete_data();
    setup.member().set_flag("--backup-retention", "1ms");
    setup.cluster.start_all();
    assert_ne!(setup.archive.wait_for(setup.upload(10)), timeline);
    assert_fails(setup.archive.run(&["restore", "--dry-run"]), &["--timeline", &timeline]);
    assert_fails(
        setup.archive.run(&["restore", "--dry-run", "--to-time", &between]),
        &["--timeline"],
    );
    assert_eq!(setup.archive.restored(&["--timeline", &timeline]), state);
}

#[test]
fn a_member_that_is_rolled_back_forks_the_timeline() {
    let mut setup = Setup::start(1);
    setup.member().stop(Signal::TERM);
    let copy = setup.cluster.home.path().join("copy");
    let copied = Command::new("cp").arg("-a").args([&setup.member().data_dir, &copy]).status();
    assert!(copied.expect("cp").success());
    let mut ends = Vec::new();
    for puts in [2, 4] {
        setup.cluster.start_all();
        ends.push((setup.archive.wait_for(setup.upload(puts)), setup.state()));
        setup.member().kill();
        setup.member().set_data_dir(copy.clone());
    }
    assert_eq!(ends[1].0, ends[0].0.replace("-1", "-2"));
    for (timeline, state) in ends {
        assert_eq!(setup.archive.restored(&["--timeline", &timeline]), state);
    }
}

#[test]
fn writes_without_the_backup_are_a_gap() {
    let mut setup = Setup::start(1);
    let timeline = setup.archive.wait_for(setup.upload(1));
    setup.member().kill();
    setup.member().set_flag("--backup-url", "");
    let client = setup.member().start_serving();
    (0..3).for_each(|_| _ = client.put("unseen", "").expect("a put"));
    setup.member().stop(Signal::TERM);
    setup.archive.configure(&mut setup.cluster.members[0], "10ms");
    setup.cluster.start_all();
    setup.archive.wait_for(5);
    assert_eq!(setup.archive.ranges(), [(timeline.clone(), 1..=2), (timeline, 5..=5)]);
    assert_eq!(setup.metric("etcd_backup_gaps_total"), 1.0);
    assert_fails(setup.archive.run(&["restore", "--dry-run", "--to-revision=4"]), &["gap"]);
    assert_eq!(setup.archive.restored(&[]), setup.state());
}

#[test]
fn the_timeline_before_a_forced_cluster_is_not_live() {
    let mut setup = Setup::start(2);
    setup.archive.wait_for(setup.client().put("key", "before").expect("a put"));
    for member in &mut setup.cluster.members {
        member.stop(Signal::TERM);
    }
    setup.member().set_flag("--force-new-cluster", "true");
    let revision = setup.member().start_serving().put("key", "after").expect("a put");
    setup.archive.wait_for(revision);
    for command in ["describe", "verify"] {
        let report = setup.archive.run(&[command]).expect("no problem");
        let states = Vec::from_iter(report.lines().filter(|line| line.contains("live: ")));
        assert!(states.len() == 2 && states[0].contains("not live"), "{command}: {report}");
    }
}
