//! Members that have different data under the same ids do not serve them.

use std::fs;
use std::path::PathBuf;
use std::time::Duration;

use super::recovery::{self, TIMEOUT, Writes};
use etcd_proto::etcdserverpb::{AlarmRequest, AlarmType};
use etcd_tests::client::Consistency::{Linearizable, Serializable};
use etcd_tests::cluster::eventually;
use etcd_tests::data_directory::{self, DataCopy};
use etcd_tests::process::server_is_ours;
use etcd_tests::{Cluster, ClusterConfig, Etcdctl, Etcdutl, Member, Release, Signal, operator};

const DIFFERS: &str = "the data of this member differ";

/// A snapshot of one put with this value, and of what the command does afterwards. All have the same revision.
fn snapshot(cluster: &Cluster, value: &str, command: &str) -> PathBuf {
    let home = tempfile::tempdir_in(cluster.home.path()).expect("a directory");
    let mut member = Member::standalone(home.path());
    let client = member.start_serving();
    client.put("key", value).expect("a put");
    let etcdctl = Etcdctl::ours().with_endpoints(&[&member.client_url]).with_long_timeouts();
    etcdctl.succeed(&command.split(' ').collect::<Vec<_>>());
    let file = cluster.home.path().join(format!("{value} {command}.db"));
    client.save_snapshot(&file).expect("a snapshot");
    file
}

fn term(member: &Member) -> u64 {
    eventually(TIMEOUT, "a status", || member.client().status().ok()).raft_term
}

fn has_alarm(member: &Member) -> Option<bool> {
    let alarms = member.client().alarm(AlarmRequest::default()).ok()?.alarms;
    Some(alarms.iter().any(|alarm| alarm.alarm == AlarmType::Corrupt as i32))
}

fn doctor(members: &[Member]) -> String {
    let urls: Vec<_> = members.iter().map(|member| &member.client_url).collect();
    let output = Etcdctl::ours().with_endpoints(&urls).run(&["doctor", "--interval=300ms"], "");
    String::from_utf8_lossy(&output.stdout).into_owned()
}

/// Checks that each member has the value "right", and that only those at `replaced` have given up their data.
#[track_caller]
fn assert_all_are_right(cluster: &Cluster, replaced: &[usize]) {
    for (index, member) in cluster.members.iter().enumerate() {
        let read = eventually(TIMEOUT, "a read", || member.client().get("key", Linearizable).ok());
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
        let read = eventually(TIMEOUT, "a read", || odd.client().get("key", Linearizable).ok());
        assert_eq!(read.expect("the key").value, "right");
        assert!(odd.data_dir.join("member.damaged").exists());
    }
}

#[test]
fn without_a_majority_the_cluster_raises_corrupt_until_there_is_one() {
    if !server_is_ours() {
        return;
    }
    let mut cluster = Cluster::prepare(&recovery::config(3));
    let [right, wrong] = ["right", "wrong"].map(|value| snapshot(&cluster, value, "get key"));
    for (member, file) in cluster.members.iter().zip([&right, &wrong, &right]) {
        data_directory::restore(member, file);
    }
    cluster.members[..2].iter_mut().for_each(Member::start);
    for member in &cluster.members[..2] {
        member.wait_until_ready();
        let refused = member.client().get("key", Serializable).expect_err("it may be wrong");
        assert_eq!(refused.message, "etcdserver: corrupt cluster");
        eventually(TIMEOUT, "the alarm", || has_alarm(member).filter(|is_raised| *is_raised));
    }
    let key = r#""key": 5 bytes from revision 2 on m1; 5 bytes from revision 2 on m2"#;
    eventually(TIMEOUT, "the finding", || {
        let text = doctor(&cluster.members[..2]);
        let parts = ["different-data: ", key, "Once a majority", "etcdctl snapshot save m1.db"];
        parts.iter().all(|part| text.contains(part)).then_some(())
    });

    recovery::supervise_until_serving(&mut cluster.members);
    let client = cluster.members[1].client();
    let read = eventually(TIMEOUT, "a read", || client.get("key", Linearizable).ok());
    assert_eq!(read.expect("the key").value, "right");
    assert_eq!(has_alarm(&cluster.members[0]), Some(false));
}

/// The first member lacks the last write of the others, and leads when the third comes back.
#[test]
fn after_a_move_from_etcd_the_leader_that_lacks_a_key_does_not_outvote_the_others() {
    if !server_is_ours() {
        return;
    }
    let mut cluster = Cluster::prepare(&ClusterConfig::loopback(3));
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
    eventually(TIMEOUT, "the finding before the move", || {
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
    let client = cluster.members[0].client();
    eventually(TIMEOUT, "the dispute", || {
        client.put("busy", "").err().filter(|it| it.message == "etcdserver: corrupt cluster")
    });
    // After a restart the leader has no checksums from before the dispute.
    cluster.members[0].stop(Signal::TERM);
    cluster.members[0].start_serving();
    recovery::lead(&cluster, 0);
    eventually(TIMEOUT, "a member that gives up its data", || {
        cluster.members[2].keep_running();
        cluster.members.iter().any(|member| member.process().has_exited()).then_some(())
    });
    assert!(cluster.members[0].process().has_exited(), "a member with the key was outvoted");
    recovery::supervise_until_serving(&mut cluster.members);
    assert_all_are_right(&cluster, &[0]);
}

#[test]
fn a_disputed_leader_does_not_overwrite_a_member_with_its_snapshot() {
    if !server_is_ours() {
        return;
    }
    let config =
        recovery::config(3).flag("--snapshot-count=5").flag("--snapshot-catchup-entries=2");
    let mut cluster = Cluster::prepare(&config);
    let [right, wrong] = ["right", "wrong"].map(|value| snapshot(&cluster, value, "get key"));
    for (member, file) in cluster.members.iter().zip([&wrong, &right, &right]) {
        data_directory::restore(member, file);
    }
    cluster.members[..2].iter_mut().for_each(Member::start);
    cluster.members[..2].iter().for_each(Member::wait_until_ready);
    recovery::lead(&cluster, 0);
    // Each list of the alarms is an entry. After some snapshots the log has lost its beginning.
    let has_purged = |member: &Member| {
        member.process().lines().iter().filter(|it| it.contains("saved snapshot to disk")).count()
            > 2
    };
    eventually(TIMEOUT, "the alarm, and purged logs", || {
        (has_alarm(&cluster.members[0])? && cluster.members[..2].iter().all(has_purged))
            .then_some(())
    });

    cluster.members[2].start();
    let has_logged =
        |member: &Member, part| member.process().find_line(part, Duration::ZERO).is_some();
    eventually(TIMEOUT, "a refusal of the snapshot", || {
        assert!(
            !has_logged(&cluster.members[2], "applied snapshot"),
            "the third member was overwritten"
        );
        cluster.members.iter().any(|it| has_logged(it, "gets none while members")).then_some(())
    });
    assert!(cluster.members.iter().all(|member| !member.process().has_exited()));

    // The operator chooses the second member, as the manual says.
    cluster.members[0].kill();
    cluster.members[1].stop(Signal::TERM);
    recovery::supervise_until_serving(&mut cluster.members[1..]);
    cluster.members[0].delete_data();
    cluster.members[0].set_flag("--initial-cluster-state", "existing");
    recovery::supervise_until_serving(&mut cluster.members);
    assert_all_are_right(&cluster, &[]);

    // No majority had confirmed the snapshot that the third member got, so it has kept what it had.
    let (old, file) = (cluster.home.path().join("old"), cluster.home.path().join("old.db"));
    fs::create_dir_all(old.join("member/log")).expect("a directory");
    let kept = cluster.members[2].data_dir.join("member/state.kept");
    fs::rename(kept, old.join("member/state")).expect("the kept state");
    operator::succeed(operator::command("salvage").arg(&old).arg("--to").arg(&file));
    let mut single = Member::standalone(&old);
    let mut restore = operator::bootstrap("snapshot restore", &single);
    operator::succeed(restore.arg(&file));
    let client = single.start_serving();
    assert_eq!(client.get("key", Linearizable).expect("a read").expect("the key").value, "right");
    assert_eq!(client.get("a", Linearizable), Ok(None), "it is the state before the snapshot");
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
                eventually(TIMEOUT, "a put", || client.put(&format!("{prefix}{number}"), "").ok());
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
