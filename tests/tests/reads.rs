//! A linearizable read needs a quorum, but no disk. The simulation checks that none is stale.

use etcd_tests::client::Consistency;
use etcd_tests::process::server_is_ours;
use etcd_tests::wait::{Stopwatch, eventually};
use etcd_tests::{Client, Cluster, ClusterConfig, Signal, StalledDisk};
use std::time::Duration;
use tonic::Code;

#[test]
fn without_a_quorum_serializable_reads_succeed_and_linearizable_reads_time_out() {
    let mut cluster = Cluster::start(&ClusterConfig::loopback(3).default_timeouts());
    cluster.members[0].client().put("key", "value").expect("a healthy cluster");
    cluster.wait_for_same_revision();
    cluster.members[1].stop(Signal::KILL);
    cluster.members[2].stop(Signal::KILL);
    let client = cluster.members[0].client();
    let kv = client.get("key", Consistency::Serializable).expect("it needs no quorum");
    assert_eq!(kv.expect("the key").value, "value");

    let stopwatch = Stopwatch::start();
    let failure = client.get("key", Consistency::Linearizable).expect_err("there is no quorum");
    assert_eq!(
        (failure.code, failure.message.as_str()),
        (Code::Unavailable, "etcdserver: request timed out")
    );
    let took = stopwatch.real_time();
    assert!(took >= Duration::from_secs(6), "after {took:?}");
    assert!(stopwatch.running_time() < Duration::from_secs(9), "after {took:?}");
    let failure = client.put("key", "other").expect_err("there is no quorum");
    assert!(
        [Code::DeadlineExceeded, Code::Unavailable].contains(&failure.code),
        "a put without quorum: {failure}"
    );

    cluster.start_all();
    let kv = client.get("key", Consistency::Linearizable).expect("the quorum is back");
    let kv = kv.expect("the key");
    let now = (kv.version, &kv.value[..]);
    // A leader that lost its quorum may have kept the put in its log.
    assert!(now == (1, b"value") || now == (2, b"other"), "{kv:?}");
}

#[test]
fn reads_do_not_wait_for_stalled_disks() {
    if !server_is_ours() {
        // Go makes system calls directly, so it bypasses the simulated disk stall.
        return;
    }
    let mut cluster = Cluster::prepare(&ClusterConfig::loopback(3));
    let home = cluster.home.path();
    let members = cluster.members.iter_mut();
    let mut disks: Vec<_> = members.map(|member| StalledDisk::under(member, home)).collect();
    cluster.start_all();
    let leader = cluster.leader();
    let client = Client::new(&cluster.members[leader].client_url);
    client.put("key", "before").expect("a put");
    cluster.wait_for_same_revision();

    disks.remove(leader);
    disks.iter().for_each(StalledDisk::hold);
    let putting = std::thread::spawn(move || client.put("key", "after"));
    eventually("both followers wait for their disks", || {
        disks.iter().all(StalledDisk::has_blocked_sync).then_some(())
    });
    let check_all = |value: &str| {
        for member in &cluster.members {
            let response = Client::new(&member.client_url).get("key", Consistency::Linearizable);
            let response = response.unwrap_or_else(|failure| panic!("{}: {failure}", member.name));
            assert_eq!(response.expect("it was put").value, value, "{}", member.name);
        }
    };
    check_all("before");
    assert!(!putting.is_finished(), "no follower has it on its disk");
    disks.iter().for_each(StalledDisk::release);
    putting.join().expect("no panic").expect("a put");
    check_all("after");
}
