//! After a wrong clock, a time means the state of that time, or is refused.

use std::fs::File;

use etcd_proto::etcdserverpb::CompactionRequest;
use etcd_tests::torture::preload::{self, WallClock};
use etcd_tests::wait::eventually;
use etcd_tests::{Etcdctl, Process, Signal};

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

/// Lets time pass while the member is down, so that its clock makes no jump.
pub(super) fn rest_until(setup: &mut Setup, clock: &WallClock, offset_seconds: i64) {
    setup.member().stop(Signal::TERM);
    clock.set_offset(offset_seconds);
    setup.cluster.start_all();
}

fn restore(setup: &Setup, time: &str) -> Result<String, String> {
    setup.archive.run(&["restore", "--dry-run", "--to-time", time])
}

/// Checks that undo, history and a restore refuse the time, with the revisions by the latest and the earlier clock.
#[track_caller]
fn assert_doubtful(setup: &Setup, etcdctl: &Etcdctl, time: &str, [latest, earlier]: [i64; 2]) {
    let both = format!("revision {latest} by the latest clock, and revision {earlier} by");
    let said = etcdctl.fail(&["undo", "key0", "--to", time, "--yes"]);
    assert!(said.contains(&both), "{said}");
    assert!(etcdctl.fail(&["history", "key0", "--since", time]).contains(&both));
    assert_fails(restore(setup, time), &[&both]);
}

/// Checks that undo and a restore take this revision for the time.
#[track_caller]
fn assert_means(setup: &Setup, etcdctl: &Etcdctl, time: &str, revision: i64) {
    let said = etcdctl.run(&["undo", "key0", "--to", time, "--dry-run"], "").stderr;
    let said = String::from_utf8_lossy(&said);
    assert!(said.contains(&format!("which is --to-revision {revision}.")), "{said}");
    let said = restore(setup, time).expect("a state");
    assert!(said.contains(&format!("restore revision {revision} ")), "{said}");
}

/// Leaves the past only in the archive.
fn compact(setup: &Setup) {
    // A member drops the times of revisions by whole rows, of which each put has one.
    let revision = setup.upload(2);
    setup.client().compact(CompactionRequest { revision, physical: true }).expect("a compaction");
}

#[test]
fn a_clock_that_was_behind_for_a_while_leaves_the_other_times_alone() {
    for offset in [-240, 100 - chrono::Utc::now().timestamp()] {
        let (setup, clock, etcdctl) = start(0);
        let moment = || (setup.upload(1), now());
        let before = moment();
        clock.set_offset(offset);
        let meanwhile = moment();
        setup.upload(1);
        clock.set_offset(0);
        let moments = [before, meanwhile, moment()];
        setup.upload(1);
        for _ in 0..2 {
            let listed = etcdctl.succeed(&["history", "key0", "--since", &moments[0].1]);
            let revisions = Vec::from_iter(listed.lines().take(3).map(|line| &line[..2]));
            assert_eq!(revisions, ["3,", "4,", "5,"], "{listed}");
            for (revision, time) in &moments {
                assert_means(&setup, &etcdctl, time, *revision);
            }
            compact(&setup);
        }
    }
}

#[test]
fn a_correction_is_recorded_without_a_write_and_outlasts_a_restart() {
    let (mut setup, clock, etcdctl) = start(-3600);
    setup.upload(1);
    let time = now();
    setup.upload(1);
    let applied = || setup.client().status().expect("a status").raft_applied_index;
    let before = applied();
    clock.set_offset(0);
    eventually("the record of the jump", || (applied() >= before + 2).then_some(()));
    rest_until(&mut setup, &clock, 0);
    eventually("its upload", || restore(&setup, &time).err().filter(|it| it.contains("jumped")));
    assert_doubtful(&setup, &etcdctl, &time, [2, 3]);
    let revision = setup.upload(1);
    let later = now();
    setup.upload(1);
    assert_means(&setup, &etcdctl, &later, revision);
}

#[test]
fn a_time_that_occurred_twice_is_refused_with_both_revisions() {
    let (mut setup, clock, etcdctl) = start(-62 * 60);
    let time = (chrono::Utc::now() - chrono::TimeDelta::minutes(61)).to_rfc3339();
    // The time lies after the revisions 2 and 4.
    setup.upload(1);
    rest_until(&mut setup, &clock, -60 * 60);
    setup.upload(1);
    clock.set_offset(-90 * 60);
    setup.upload(1);
    rest_until(&mut setup, &clock, 0);
    setup.upload(1);
    for _ in 0..2 {
        assert_doubtful(&setup, &etcdctl, &time, [4, 2]);
        compact(&setup);
    }
}

#[test]
fn a_time_that_occurred_twice_stays_doubtful_if_only_the_first_occurrence_is_compacted() {
    let (mut setup, clock, etcdctl) = start(-62 * 60);
    let time = (chrono::Utc::now() - chrono::TimeDelta::minutes(61)).to_rfc3339();
    // The time lies after the revisions 2 and 4.
    setup.upload(1);
    rest_until(&mut setup, &clock, -60 * 60);
    setup.upload(1);
    clock.set_offset(-90 * 60);
    let revision = setup.upload(1);
    rest_until(&mut setup, &clock, 0);
    setup.upload(1);
    setup.client().compact(CompactionRequest { revision, physical: true }).expect("a compaction");
    assert_doubtful(&setup, &etcdctl, &time, [4, 2]);

    setup.member().set_flag("--backup-url", "");
    rest_until(&mut setup, &clock, 0);
    let both = "revision 4 by the latest clock, and an unknown revision by";
    for command in [&["undo", "key0", "--yes", "--to"][..], &["history", "key0", "--since"]] {
        let said = etcdctl.fail(&[command, &[&time]].concat());
        assert!(said.contains(both), "{said}");
    }
}

#[test]
fn a_clock_that_was_ahead_from_the_start_leaves_later_times_alone_after_a_compaction() {
    let (setup, clock, etcdctl) = start(24 * 3600);
    setup.upload(1);
    clock.set_offset(0);
    compact(&setup);
    let revision = setup.upload(1);
    let time = now();
    setup.upload(1);
    assert_means(&setup, &etcdctl, &time, revision);
}

#[test]
fn a_time_that_occurred_twice_is_doubtful_if_the_archive_lacks_the_first_occurrence() {
    let mut setup = Setup::prepare(1);
    let clock = preload::install(&mut setup.cluster, None).remove(0);
    let time = (chrono::Utc::now() - chrono::TimeDelta::minutes(61)).to_rfc3339();
    setup.member().set_flag("--backup-url", "");
    clock.set_offset(-62 * 60);
    setup.cluster.start_all();
    setup.client().put("key0", "").expect("a put");
    setup.archive.configure(&mut setup.cluster.members[0], "10ms");
    rest_until(&mut setup, &clock, -60 * 60);
    setup.archive.wait_for(2);
    setup.upload(1);
    clock.set_offset(-90 * 60);
    setup.upload(1);
    rest_until(&mut setup, &clock, 0);
    setup.upload(1);
    let both = "revision 4 by the latest clock, and an unknown revision by";
    assert_fails(restore(&setup, &time), &[both]);
}

#[test]
fn a_correction_by_minutes_leaves_the_pauses_of_a_quiet_cluster_alone() {
    const DAY: i64 = 24 * 3600;
    let (mut setup, clock, etcdctl) = start(-6 * DAY);
    let hours_ago = |hours| (chrono::Utc::now() - chrono::TimeDelta::hours(hours)).to_rfc3339();
    setup.upload(1);
    rest_until(&mut setup, &clock, -3 * DAY + 600);
    setup.upload(1);
    clock.set_offset(-3 * DAY);
    setup.upload(1);
    rest_until(&mut setup, &clock, 0);
    setup.upload(1);
    assert_means(&setup, &etcdctl, &hours_ago(4 * 24), 2);
    assert_means(&setup, &etcdctl, &hours_ago(1), 4);
}

#[test]
fn an_age_is_taken_from_the_leaders_clock_and_a_time_needs_etcdctl_to_agree() {
    let (mut setup, clock, etcdctl) = start(-3 * 3600);
    setup.upload(1);
    rest_until(&mut setup, &clock, -2 * 3600);
    setup.upload(1);
    let undo = |time| {
        let said = etcdctl.run(&["undo", "key0", "--to", time, "--dry-run"], "").stderr;
        String::from_utf8_lossy(&said).into_owned()
    };
    assert!(undo("30m").contains("which is --to-revision 2."), "{}", undo("30m"));
    assert!(etcdctl.succeed(&["history", "key0", "--since=30m"]).starts_with("3,"));
    let earlier = (chrono::Utc::now() - chrono::TimeDelta::minutes(30)).to_rfc3339();
    let both = "revision 2 by this machine's clock, and revision 3 by the leader's";
    assert!(undo(&earlier).contains(both), "{}", undo(&earlier));
    assert!(etcdctl.succeed(&["history", "key0", "--since", &earlier]).starts_with("3,"));

    // The clock shows the times after this step for the second time, but an age has only one meaning.
    clock.set_offset(-2 * 3600 - 1800);
    let revision = setup.upload(1);
    assert!(undo("0s").contains(&format!("which is --to-revision {revision}.")), "{}", undo("0s"));
}

/// Three members whose clocks are ahead by these seconds.
fn start_three(offsets: [i64; 3]) -> (Setup, Vec<WallClock>) {
    let mut setup = Setup::prepare(3);
    let clocks = preload::install(&mut setup.cluster, None);
    clocks.iter().zip(offsets).for_each(|(clock, offset)| clock.set_offset(offset));
    setup.cluster.start_all();
    setup.archive.wait_for(1);
    (setup, clocks)
}

fn lead(setup: &Setup, member: usize) {
    let members = &setup.cluster.members;
    eventually("the wanted leader", || {
        let leader = setup.cluster.leader();
        if leader != member {
            // A failed transfer is repeated.
            let _ = members[leader].client().move_leader(members[member].id());
        }
        (leader == member).then_some(())
    });
}

fn put(setup: &Setup) -> i64 {
    let revision = eventually("a put", || setup.client().put("key0", "").ok());
    setup.archive.wait_for(revision);
    revision
}

/// Corrects the clock of a follower, and returns that member once it has compared it with the leader's.
fn with_right_clock(setup: &Setup, clocks: &[WallClock]) -> usize {
    let leader = setup.cluster.leader();
    let next = (leader + 1) % 3;
    clocks[next].set_offset(0);
    let member = &setup.cluster.members[next];
    let id = format!("{:x}", setup.cluster.members[leader].id());
    let has_probed = |line: &String| line.contains("high clock drift") && line.contains(&id);
    eventually("a probe", || member.process().lines().iter().any(has_probed).then_some(()));
    next
}

#[test]
fn a_leader_with_another_clock_is_a_jump() {
    let (setup, clocks) = start_three([-3600; 3]);
    let good = put(&setup);
    let time = now();
    let next = with_right_clock(&setup, &clocks);
    let member = &setup.cluster.members[next];
    let etcdctl = Etcdctl::ours().with_endpoints(&[&member.client_url]);
    assert!(etcdctl.succeed(&["history", "key0", "--since=30m"]).starts_with("2,"));
    lead(&setup, next);
    let last = put(&setup);
    assert_doubtful(&setup, &etcdctl, &time, [good, last]);
}

#[test]
fn an_idle_new_leader_records_a_jump() {
    let (setup, clocks) = start_three([-3600; 3]);
    put(&setup);
    let next = with_right_clock(&setup, &clocks);
    let client = setup.cluster.members[next].client();
    eventually("a read", || client.get_prefix("key").ok());
    let applied = || client.status().expect("a status").raft_applied_index;
    // A leader begins with an entry of its own.
    let before = applied() + 1;
    lead(&setup, next);
    eventually("the record of the jump", || (applied() >= before + 2).then_some(()));
}

#[test]
fn elections_restarts_and_a_second_of_skew_make_no_time_doubtful() {
    // The archive begins by a right clock, so that it covers all times.
    let (mut setup, clocks) = start_three([0; 3]);
    clocks[1].set_offset(1);
    let etcdctl = Etcdctl::ours().with_endpoints(&setup.cluster.client_urls());
    let mut times = Vec::new();
    for leader in [1, 2, 1, 0, 1] {
        put(&setup);
        times.push(now());
        lead(&setup, leader);
        let other = &mut setup.cluster.members[(leader + 1) % 3];
        other.kill();
        other.start_serving();
    }
    put(&setup);
    for time in &times[1..] {
        etcdctl.succeed(&["history", "key0", "--since", time]);
        etcdctl.succeed(&["undo", "key0", "--to", time, "--dry-run", "--force"]);
        restore(&setup, time).expect("a state");
    }
}

#[test]
fn a_backup_from_outside_records_the_jumps_of_its_own_clock() {
    let mut setup = Setup::prepare(1);
    setup.member().set_flag("--backup-url", "");
    let clock = preload::install(&mut setup.cluster, None).remove(0);
    clock.set_offset(-3600);
    let shifted = std::mem::take(&mut setup.member().environment);
    setup.cluster.start_all();
    let source = &setup.cluster.members[0].client_url;
    let home = setup.cluster.home.path();
    let mut command = setup.archive.command(&["run", "--backup-interval=10ms", "--from", source]);
    command.arg("--data-dir").arg(home.join("copy")).envs(shifted);
    let log = File::create(home.join("run.log")).expect("a file");
    let _run = Process::start("backup", &command, log);
    setup.archive.wait_for(1);
    put(&setup);
    let time = now();
    put(&setup);
    clock.set_offset(0);
    put(&setup);
    assert_fails(restore(&setup, &time), &["revision 2 by the latest clock, and revision 4 by"]);
}

#[test]
fn an_ended_timeline_does_not_pass_for_a_live_one_that_cannot_be_read() {
    let (mut setup, _clock, _) = start(-3600);
    let timeline = setup.archive.wait_for(1);
    setup.member().kill();
    setup.archive.run(&["verify", "--timeline=live"]).expect("the last timeline");
    let later = setup.directory.join("00000000000000ab-1");
    std::fs::create_dir(&later).expect("a directory");
    std::fs::write(later.join("000001-000000000000-changes-000001"), "").expect("a file");
    for age in [&[][..], &["--max-age=10m"]] {
        let said = setup.archive.run(&[&["verify", "--timeline=live"], age].concat());
        assert_fails(said, &["00000000000000ab-1"]);
    }
    // Its revisions may have more digits than the clock gives.
    let restore = ["restore", "--dry-run", "--timeline", &timeline];
    assert_fails(setup.archive.run(&restore), &["00000000000000ab-1", "--bump-revision="]);
    setup.archive.run(&[&restore[..], &["--bump-revision=9"]].concat()).expect("a restore");
}
