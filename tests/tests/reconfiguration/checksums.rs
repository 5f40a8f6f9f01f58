//! Members that have different data under the same ids are repaired if a majority decides, and reported if none does.

use std::fs;
use std::path::PathBuf;

use super::recovery::{self, Writes};
use etcd_proto::etcdserverpb::request_op::Request;
use etcd_proto::etcdserverpb::{AlarmRequest, AlarmType, PutRequest, RequestOp, TxnRequest};
use etcd_tests::client::Consistency::{Linearizable, Serializable};
use etcd_tests::data_directory::{self, DataCopy};
use etcd_tests::process::server_is_ours;
use etcd_tests::wait::eventually;
use etcd_tests::{
    Cluster, ClusterConfig, Etcdctl, Etcdutl, Failure, Member, Release, Scrape, Signal,
    http_client, operator,
};

const DIFFERS: &str = "the data of this member differ";

/// A snapshot of one put with this value, and of what the command does afterwards. All have the same revision.
fn snapshot(cluster: &Cluster, value: &str, command: &str) -> PathBuf {
    let home = tempfile::tempdir_in(cluster.home.path()).expect("a directory");
    let mut member = Member::standalone(home.path());
    let client = member.start_serving();
    client.put("key", value).expect("a put");
    let etcdctl = Etcdctl::ours().with_endpoints(&[&member.client_url]);
    etcdctl.succeed(&command.split(' ').collect::<Vec<_>>());
    let file = cluster.home.path().join(format!("{value} {command}.db"));
    client.save_snapshot(&file).expect("a snapshot");
    file
}

fn term(member: &Member) -> u64 {
    eventually("a status", || member.client().status().ok()).raft_term
}

fn has_alarm(member: &Member) -> Option<bool> {
    let alarms = member.client().alarm(AlarmRequest::default()).ok()?.alarms;
    Some(alarms.iter().any(|alarm| alarm.alarm == AlarmType::Corrupt as i32))
}

fn doctor(members: &[Member]) -> String {
    let urls: Vec<_> = members.iter().map(|member| &member.client_url).collect();
    let output = Etcdctl::ours()
        .with_endpoints(&urls)
        .with_default_timeouts()
        .run(&["doctor", "--interval=300ms"], "");
    String::from_utf8_lossy(&output.stdout).into_owned()
}

fn wait_for_difference(members: &[Member]) {
    let is_reported =
        |it: &Member| Scrape::of(&it.client_url).value("etcd_member_checksum_disputed") == 1.0;
    eventually("the difference", || members.iter().all(is_reported).then_some(()));
}

#[track_caller]
fn wait_for_findings(members: &[Member], parts: &[&str]) {
    eventually(&format!("{parts:?}"), || {
        let text = doctor(members);
        parts.iter().all(|part| text.contains(part)).then_some(())
    });
}

/// Does what doctor says: makes the chosen member the leader, and lets the others rejoin one at a time.
fn choose(cluster: &mut Cluster, chosen: usize) {
    for other in (0..3).filter(|index| *index != chosen) {
        recovery::lead(cluster, chosen);
        let member = &mut cluster.members[other];
        member.kill();
        member.delete_data();
        member.set_flag("--initial-cluster-state", "existing");
        member.start_serving();
        member.process().wait_for_line(recovery::CAUGHT_UP);
    }
    recovery::supervise_until_serving(&mut cluster.members);
}

/// Checks that each member has the value "right", and that only those at `replaced` have given up their data.
#[track_caller]
fn assert_all_are_right(cluster: &Cluster, replaced: &[usize]) {
    for (index, member) in cluster.members.iter().enumerate() {
        let read = eventually("a read", || member.client().get("key", Linearizable).ok());
        assert_eq!(read.expect("the key").value, "right", "{}", member.name);
        let has_moved_data = member.data_dir.join("member.damaged").exists();
        assert_eq!(has_moved_data, replaced.contains(&index), "{}", member.name);
    }
}

#[test]
fn a_member_that_was_restored_with_another_value_lease_or_user_gets_the_data_of_the_others() {
    if !server_is_ours() {
        return;
    }
    let mut cluster = Cluster::prepare(&recovery::config(3));
    let wanted = snapshot(&cluster, "right", "get key");
    for (value, command) in
        [("wrong", "get key"), ("right", "lease grant 600"), ("right", "user add u --no-password")]
    {
        let other = snapshot(&cluster, value, command);
        cluster.members.iter_mut().for_each(Member::kill);
        let (odd, rest) = cluster.members.split_last_mut().expect("three members");
        rest.iter().for_each(|member| data_directory::restore(member, &wanted));
        recovery::supervise_until_serving(rest);
        data_directory::restore(odd, &other);
        operator::assert_refuses(odd, None, DIFFERS);

        recovery::supervise_until_serving(&mut cluster.members);
        let odd = &cluster.members[2];
        let read = eventually("a read", || odd.client().get("key", Linearizable).ok());
        assert_eq!(read.expect("the key").value, "right");
        assert!(odd.data_dir.join("member.damaged").exists());
    }
}

#[test]
fn three_different_members_raise_corrupt_until_one_is_chosen() {
    if !server_is_ours() {
        return;
    }
    let mut cluster = Cluster::prepare(&recovery::config(3));
    for (member, value) in cluster.members.iter().zip(["right", "wrong", "worse"]) {
        data_directory::restore(member, &snapshot(&cluster, value, "get key"));
    }
    cluster.members.iter_mut().for_each(Member::start);
    for member in &cluster.members {
        member.wait_until_ready();
        eventually("a refusal", || {
            let refused = member.client().get("key", Serializable).err();
            refused.filter(|it| it.message == "etcdserver: corrupt cluster")
        });
        eventually("the alarm", || has_alarm(member).filter(|is_raised| *is_raised));
    }
    let key = r#""key": 5 bytes from revision 2 on m1; 5 bytes from revision 2 on m2"#;
    let parts = ["different-data: ", key, "etcdctl snapshot save m1.db", "etcdctl move-leader"];
    wait_for_findings(&cluster.members, &parts);

    choose(&mut cluster, 0);
    assert_all_are_right(&cluster, &[]);
    assert_eq!(has_alarm(&cluster.members[0]), Some(false));
}

/// The first member lacks the last write of the others, and leads when the third comes back.
#[test]
fn after_a_move_from_etcd_the_leader_that_lacks_a_key_does_not_outvote_the_others() {
    if !server_is_ours() {
        return;
    }
    let mut cluster = Cluster::prepare(&ClusterConfig::loopback(3).default_timeouts());
    let [odd, good] =
        ["get key", "put key right"].map(|command| snapshot(&cluster, "wrong", command));
    for (member, file) in cluster.members.iter_mut().zip([&odd, &good, &good]) {
        let flags = ["--data-dir", "--name", "--initial-cluster", "--initial-advertise-peer-urls"];
        let flags = flags.map(|flag| [flag, member.flag(flag)]);
        let restore = ["snapshot", "restore", file.to_str().expect("UTF-8")];
        Etcdutl::newest().succeed(&[&restore, flags.as_flattened()].concat());
        member.program = Some(Release::V3_7.server());
    }
    cluster.start_all();
    let key = r#""key": 5 bytes from revision 2 on m1; 5 bytes from revision 3 on m2, m3"#;
    eventually("the finding before the move", || {
        let text = doctor(&cluster.members);
        (text.contains("different-keys: ") && text.contains(key)).then_some(())
    });
    recovery::lead(&cluster, 0);
    cluster.members[2].stop(Signal::TERM);
    Writes::through(&cluster.members[0], "busy/", 5);
    for member in cluster.members.iter_mut().rev() {
        member.kill();
        member.program = None;
    }

    cluster.members[..2].iter_mut().for_each(Member::start);
    cluster.members[..2].iter().for_each(Member::wait_until_ready);
    recovery::lead(&cluster, 0);
    wait_for_difference(&cluster.members[..2]);
    recovery::supervise_until_serving(&mut cluster.members[..2]);
    // After a restart the leader has no checksums from before the dispute.
    cluster.members[0].stop(Signal::TERM);
    cluster.members[0].start_serving();
    recovery::lead(&cluster, 0);
    eventually("a member that gives up its data", || {
        cluster.members[2].keep_running();
        cluster.members.iter().any(|member| member.process().has_exited()).then_some(())
    });
    assert!(cluster.members[0].process().has_exited(), "a member with the key was outvoted");
    recovery::supervise_until_serving(&mut cluster.members);
    assert_all_are_right(&cluster, &[0]);
}

/// Restores one of these values on each member. The first two then serve, led by the first, and take more writes than
/// a member usually keeps.
fn without_third_member(values: [&str; 3]) -> Cluster {
    let config =
        recovery::config(3).flag("--snapshot-count=5").flag("--snapshot-catchup-entries=2");
    let mut cluster = Cluster::prepare(&config);
    let [right, wrong] = ["right", "wrong"].map(|value| snapshot(&cluster, value, "get key"));
    for (member, value) in cluster.members.iter().zip(values) {
        data_directory::restore(member, if value == "right" { &right } else { &wrong });
    }
    cluster.members[..2].iter_mut().for_each(Member::start);
    cluster.members[..2].iter().for_each(Member::wait_until_ready);
    recovery::lead(&cluster, 0);
    if values[0] != values[1] {
        wait_for_difference(&cluster.members[..2]);
    }
    cluster.members[..2].iter().for_each(write_beyond_retention);
    cluster
}

fn write_beyond_retention(member: &Member) {
    let snapshots = || {
        let lines = member.process().lines();
        lines.iter().filter(|it| it.contains("saved snapshot to disk")).count()
    };
    let before = snapshots();
    eventually("three snapshots", || {
        (member.client().put("a", "").is_ok() && snapshots() > before + 2).then_some(())
    });
}

#[track_caller]
fn assert_values(cluster: &Cluster, values: [&str; 3]) {
    for (member, value) in cluster.members.iter().zip(values) {
        let read = eventually("a read", || member.client().get("key", Linearizable).ok());
        assert_eq!(read.expect("the key").value, value, "{}", member.name);
    }
}

/// Waits until the follower refuses each kind of read, and checks that it still is ready and takes writes.
#[track_caller]
fn assert_refuses_reads(follower: &Member) {
    let client = follower.client();
    let is_refusal = |it: &Failure| it.message == "etcdserver: unhealthy cluster";
    eventually("a refusal", || client.get("key", Linearizable).err().filter(is_refusal));
    assert!(client.get("key", Serializable).is_err_and(|it| is_refusal(&it)));
    assert!(client.txn(TxnRequest::default()).is_err_and(|it| is_refusal(&it)));
    let put = Request::RequestPut(PutRequest { key: "other".into(), ..Default::default() });
    let write =
        TxnRequest { success: vec![RequestOp { request: Some(put) }], ..Default::default() };
    assert!(client.txn(write).is_err_and(|it| is_refusal(&it)));
    let watch = br#"{"create_request": {"key": "a2V5"}}"#;
    let watched =
        http_client::send("POST", &format!("{}/v3/watch", follower.client_url), &[], watch);
    assert!(watched.expect("a response").body.contains("unhealthy cluster"));
    let readyz = http_client::request("GET", &format!("{}/readyz", follower.client_url), &[]);
    assert_eq!(readyz.expect("a response").status, 200);
    client.put("other", "").expect("a put");
}

#[test]
fn of_two_members_that_differ_only_the_leader_serves_reads() {
    if !server_is_ours() {
        return;
    }
    let values = ["wrong", "right", "right"];
    let cluster = without_third_member(values);
    for leader in [0, 1] {
        recovery::lead(&cluster, leader);
        assert_refuses_reads(&cluster.members[1 - leader]);
        let read = cluster.members[leader].client().get("key", Linearizable).expect("a read");
        assert_eq!(read.expect("the key").value, values[leader]);
    }
}

/// What `etcdutl compare` says of a stopped member, and of the snapshot with the value "right".
fn compare(cluster: &Cluster, member: usize) -> String {
    let snapshot = cluster.home.path().join("right get key.db");
    let data = &cluster.members[member].data_dir;
    operator::succeed(operator::command("compare").arg(data).arg(snapshot))
}

#[test]
fn a_late_member_outvotes_an_odd_leader_whose_data_are_then_not_advised() {
    if !server_is_ours() {
        return;
    }
    let mut cluster = without_third_member(["wrong", "right", "right"]);
    recovery::lead(&cluster, 0);
    cluster.members[2].start();
    cluster.members[0].process().wait_for_line(DIFFERS);
    eventually("its exit", || cluster.members[0].process().has_exited().then_some(()));
    let text = compare(&cluster, 0);
    assert!(text.contains("The most is revision 2: restore the snapshot"), "{text}");

    recovery::supervise_until_serving(&mut cluster.members);
    assert_all_are_right(&cluster, &[0]);
    wait_for_findings(
        &cluster.members,
        &["kept-data: m1 has kept its earlier data in member.damaged"],
    );
    cluster.members[0].stop(Signal::TERM);
    // The snapshot is from before the restore, and so of another past than the repaired data.
    let text = operator::succeed(operator::command("compare").arg(&cluster.members[0].data_dir));
    assert!(text.contains("member.damaged, which differed from those of other"), "{text}");
    assert!(text.ends_with("after `etcdutl member force-new-cluster`\n"), "{text}");
}

#[test]
fn an_odd_leader_and_its_copy_do_not_overwrite_the_last_good_member() {
    if !server_is_ours() {
        return;
    }
    let mut cluster = without_third_member(["wrong", "right", "right"]);
    recovery::lead(&cluster, 0);
    cluster.members[2].delete_data();
    cluster.members[2].set_flag("--initial-cluster-state", "existing");
    cluster.members[2].start_serving();
    wait_for_difference(&cluster.members);

    cluster.members[1].stop(Signal::TERM);
    [0, 2].iter().for_each(|index| write_beyond_retention(&cluster.members[*index]));
    let advice = eventually("the member that is down", || {
        Some(doctor(&cluster.members)).filter(|text| text.contains("down: m2"))
    });
    cluster.members[1].start_serving();
    recovery::lead(&cluster, 0);
    assert_refuses_reads(&cluster.members[1]);
    for member in [0, 2].map(|index| &cluster.members[index]) {
        let read = eventually("a read", || member.client().get("key", Linearizable).ok());
        assert_eq!(read.expect("the key").value, "wrong", "{}", member.name);
    }
    assert!(advice.contains("First start m2") && !advice.contains("member replace"), "{advice}");
    assert!(advice.contains("gone for good, remove it"), "{advice}");
    let key = r#""key": 5 bytes from revision 2 on m1, m3 (a copy); 5 bytes from revision 2 on m2"#;
    wait_for_findings(&cluster.members, &["different-data: ", key, "m3 has copied its data"]);

    choose(&mut cluster, 1);
    assert_all_are_right(&cluster, &[]);
}

#[test]
fn disputed_data_that_the_quorum_has_replaced_are_kept_beside_earlier_ones_and_reported() {
    if !server_is_ours() {
        return;
    }
    let mut cluster = without_third_member(["wrong", "wrong", "right"]);
    let directory = cluster.members[2].data_dir.join("member");
    let earlier = ["state.kept-1", "state.kept-2"].map(|name| directory.join(name));
    earlier.iter().for_each(|path| fs::create_dir(path).expect("a directory"));
    // The quorum needs the third member, and only the first has a snapshot for it.
    cluster.members[1].kill();
    cluster.members[2].start_serving();
    recovery::supervise_until_serving(&mut cluster.members);
    assert_values(&cluster, ["wrong"; 3]);
    let finding = "kept-data: m3 has kept its earlier data in member/state.disputed-3\n";
    wait_for_findings(&cluster.members, &[finding, "copied the wrong data", "state.kept-2"]);
    earlier.iter().for_each(|path| fs::remove_dir(path).expect("it is still there, and empty"));

    let (kept, home) = (directory.join("state.disputed-3"), cluster.home.path().join("single"));
    let file = cluster.home.path().join("old.db");
    let text = operator::succeed(operator::command("salvage").arg(&kept).arg("--to").arg(&file));
    assert!(text.starts_with("Snapshot saved"), "nothing is lost: {text}");
    fs::create_dir(&home).expect("a directory");
    let mut single = Member::standalone(&home);
    operator::succeed(operator::bootstrap("snapshot restore", &single).arg(&file));
    let client = single.start_serving();
    assert_eq!(client.get("key", Linearizable).expect("a read").expect("the key").value, "right");
    assert_eq!(client.get("a", Linearizable), Ok(None), "it is the state before the snapshot");

    // The manual's steps bring back a value that the cluster has in an older version.
    let etcdctl = Etcdctl::ours().with_endpoints(&[&cluster.members[0].client_url]);
    let undo = |arguments: &[&str]| {
        let source = ["undo", "--from-snapshot", file.to_str().expect("text"), "--force"];
        etcdctl.succeed(&[&source, arguments].concat())
    };
    let text = undo(&["--prefix", "", "--dry-run"]);
    assert!(text.contains("overwrite, key"), "{text}");
    assert_values(&cluster, ["wrong"; 3]);
    undo(&["key", "--yes"]);
    let value = cluster.members[2].client().get("key", Linearizable).expect("a read");
    assert_eq!(value.expect("the key").value, "right");

    cluster.members[2].stop(Signal::TERM);
    let text = compare(&cluster, 2);
    assert!(text.contains("state.disputed-3, which differed"), "{text}");
    cluster.members[2].start_serving();
    wait_for_findings(&cluster.members, &[finding]);
    fs::remove_dir_all(kept).expect("the kept state");
    eventually("the end of the finding", || {
        let text = doctor(&cluster.members);
        (text.contains("3 of 3 voters serve") && !text.contains("kept-data")).then_some(())
    });
}

/// The first two members use the term again in which the third was copied. Their log ends after its log, or before.
#[test]
fn a_disk_that_was_copied_after_an_election_does_not_serve_beside_earlier_copies() {
    if !server_is_ours() {
        return;
    }
    for (lost, new) in [(5, 60), (60, 0)] {
        let mut cluster = Cluster::start(&recovery::config(3));
        let put = |member: &Member, prefix: &str, count| {
            let client = member.client();
            for number in 0..count {
                eventually("a put", || client.put(&format!("{prefix}{number}"), "").ok());
            }
        };
        recovery::lead(&cluster, 0);
        cluster.members.iter().for_each(|member| put(member, "first/", 1));
        let copies = [0, 1].map(|index| DataCopy::of(&cluster.members[index]));
        recovery::lead(&cluster, 1);
        put(&cluster.members[2], "lost/", lost);
        let copied_term = term(&cluster.members[2]);
        cluster.members[2].stop(Signal::TERM);
        cluster.members.iter_mut().for_each(Member::kill);
        copies.into_iter().zip(&cluster.members).for_each(|(copy, member)| copy.install(member));
        recovery::supervise_until_serving(&mut cluster.members[..2]);
        // With an earlier term the two would follow the third member, which has the longer log.
        while term(&cluster.members[0]) < copied_term {
            recovery::lead(&cluster, 1 - cluster.leader());
        }
        put(&cluster.members[0], "new/", new);
        let writes = Writes::through(&cluster.members[0], "last/", 1);

        operator::assert_refuses(&mut cluster.members[2], None, "the member cannot run");
        recovery::supervise_until_serving(&mut cluster.members);
        writes.check(&cluster.members);
        assert_eq!(cluster.members[2].client().get_prefix("lost/"), Ok(Vec::new()));
    }
}
