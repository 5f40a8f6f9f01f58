//! After a wrong clock, a time means the state of that time, or is refused.

use etcd_proto::etcdserverpb::CompactionRequest;
use etcd_tests::Etcdctl;
use etcd_tests::torture::preload::{self, WallClock};

use super::setup::{Setup, assert_fails, now};

fn start(offset_seconds: i64) -> (Setup, WallClock, Etcdctl) {
    let mut setup = Setup::prepare(1);
    let clock = preload::install(&mut setup.cluster, None).remove(0);
    clock.set_offset(offset_seconds);
    setup.cluster.start_all();
    setup.archive.wait_for(1);
    let etcdctl = Etcdctl::ours().with_endpoints(&setup.cluster.client_urls());
    (setup, clock, etcdctl)
}

/// Leaves the past only in the archive.
fn compact(setup: &Setup) {
    // A member drops the times of revisions by whole rows, of which each put has one.
    let revision = setup.upload(2);
    setup.client().compact(CompactionRequest { revision, physical: true }).expect("a compaction");
}

#[test]
fn a_clock_in_1970_covers_none_of_the_times_that_it_skips() {
    let (setup, clock, etcdctl) = start(0);
    let put = |value| setup.client().put("a", value).expect("a put");
    put("good");
    let good = now();
    put("bad");
    clock.set_offset(100 - chrono::Utc::now().timestamp());
    put("in 1970");
    let skipped = now();
    clock.set_offset(0);
    setup.archive.wait_for(put("later"));
    let restore = |time| setup.archive.run(&["restore", "--dry-run", "--to-time", time]);
    for _ in 0..2 {
        let listed = etcdctl.succeed(&["history", "a", "--since", &good]);
        let revisions = Vec::from_iter(listed.lines().take(3).map(|line| &line[..2]));
        assert_eq!(revisions, ["3,", "4,", "5,"], "{listed}");
        put("changed");
        etcdctl.succeed(&["undo", "a", "--to", &good, "--yes"]);
        assert_eq!(etcdctl.succeed(&["get", "a", "--print-value-only"]), "good\n");
        let said = etcdctl.fail(&["undo", "a", "--to", &skipped, "--yes"]);
        assert!(said.contains("jumped over this time after revision 4"), "{said}");
        compact(&setup);
    }
    assert!(restore(&good).expect("a state").contains("restore revision 2 "));
    assert_fails(restore(&skipped), &["jumped over this time after revision 4"]);
}

#[test]
fn a_time_that_occurred_twice_is_refused_with_both_revisions() {
    let (setup, clock, etcdctl) = start(-3 * 3600);
    let time = (chrono::Utc::now() - chrono::TimeDelta::minutes(61)).to_rfc3339();
    // The revisions 2 and 5 have the first time, 3 and 6 the second.
    for minutes in [-62, -60, -90, -62, -60] {
        clock.set_offset(minutes * 60);
        setup.upload(1);
    }
    let both = "at revision 2 and at revision 5";
    assert_fails(setup.archive.run(&["restore", "--dry-run", "--to-time", &time]), &[both]);
    for _ in 0..2 {
        let said = etcdctl.fail(&["undo", "key0", "--to", &time, "--yes"]);
        assert!(said.contains(both), "{said}");
        assert!(etcdctl.fail(&["history", "key0", "--since", &time]).contains(both));
        compact(&setup);
    }
}

#[test]
fn a_correction_by_minutes_leaves_the_pauses_of_a_quiet_cluster_alone() {
    let (setup, clock, etcdctl) = start(-7 * 24 * 3600);
    let hours_ago = |hours| (chrono::Utc::now() - chrono::TimeDelta::hours(hours)).to_rfc3339();
    for (value, minutes) in [("2", -6 * 24 * 60), ("3", -3 * 24 * 60 + 10), ("4", -3 * 24 * 60)] {
        clock.set_offset(minutes * 60);
        setup.archive.wait_for(setup.client().put("a", value).expect("a put"));
    }
    clock.set_offset(0);
    setup.archive.wait_for(setup.client().put("a", "bad").expect("a put"));
    for (time, revision) in [(hours_ago(4 * 24), 2), (hours_ago(1), 4)] {
        let said = setup.archive.run(&["restore", "--dry-run", "--to-time", &time]);
        assert!(said.expect("a state").contains(&format!("restore revision {revision} ")));
        etcdctl.succeed(&["undo", "a", "--to", &time, "--yes", "--force"]);
        assert_eq!(etcdctl.succeed(&["get", "a", "--print-value-only"]), format!("{revision}\n"));
    }
}

#[test]
fn an_ended_timeline_does_not_pass_for_a_live_one_that_cannot_be_read() {
    let (mut setup, _clock, _) = start(-3600);
    setup.member().kill();
    setup.archive.run(&["verify", "--timeline=live"]).expect("the last timeline");
    let later = setup.directory.join("00000000000000ab-1");
    std::fs::create_dir(&later).expect("a directory");
    std::fs::write(later.join("000001-000000000000-changes-000001"), "").expect("a file");
    for age in [&[][..], &["--max-age=10m"]] {
        let said = setup.archive.run(&[&["verify", "--timeline=live"], age].concat());
        assert_fails(said, &["00000000000000ab-1"]);
    }
}
