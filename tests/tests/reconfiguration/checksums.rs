//! Members that have different data under the same ids do not serve them.

use std::path::PathBuf;

use super::recovery::{self, TIMEOUT, Writes};
use etcd_proto::etcdserverpb::{AlarmRequest, AlarmType};
use etcd_tests::client::Consistency::{Linearizable, Serializable};
use etcd_tests::cluster::eventually;
use etcd_tests::data_directory::{self, DataCopy};
use etcd_tests::process::server_is_ours;
use etcd_tests::{Cluster, Etcdctl, Member, Signal, operator};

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
    let etcdctl = Etcdctl::ours().with_endpoints(&cluster.client_urls()[..2]);
    eventually(TIMEOUT, "the finding", || {
        let text = String::from_utf8(etcdctl.run(&["doctor", "--interval=300ms"], "").stdout);
        text.ok().filter(|it| it.contains("different-data: ") && it.contains("Once a majority"))
    });

    recovery::supervise_until_serving(&mut cluster.members);
    let client = cluster.members[1].client();
    let read = eventually(TIMEOUT, "a read", || client.get("key", Linearizable).ok());
    assert_eq!(read.expect("the key").value, "right");
    assert_eq!(has_alarm(&cluster.members[0]), Some(false));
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
