//! A member that is killed, cut off in one direction or out of date harms no other.

use etcd_tests::client::Consistency;
use etcd_tests::data_directory::DataCopy;
use etcd_tests::peer_proxies::{PeerProxies, Traffic};
use etcd_tests::process::server_is_ours;
use etcd_tests::wait::{eventually, within};
use etcd_tests::{Cluster, ClusterConfig, Member, Signal};
use std::time::Duration;

/// Far longer than a healthy cluster needs, and far shorter than [`ELECTION_TIMEOUT`].
const LIMIT: Duration = Duration::from_secs(10);

/// An election timeout in milliseconds that no test waits for.
const ELECTION_TIMEOUT: &str = "--election-timeout=12000";

/// Puts and reads a key through this member.
#[track_caller]
fn use_cluster(member: &Member, value: &str) {
    let client = member.client().with_deadline(LIMIT);
    client.put("key", value).expect("a put");
    let found = client.get("key", Consistency::Linearizable).expect("a get").expect("the key");
    assert_eq!(found.value, value.as_bytes());
}

/// Puts until this member answers one. Puts that are sent when a connection breaks have an unknown fate, and are not
/// answered in time.
#[track_caller]
fn wait_for_put(member: &Member) {
    let client = member.client().with_deadline(Duration::from_secs(1));
    within(LIMIT, "a put through another member", || client.put("key", "at last").ok());
}

/// etcd waits for the election timeout.
#[test]
fn a_killed_leader_is_replaced_before_the_election_timeout() {
    if !server_is_ours() {
        return;
    }
    let mut cluster = Cluster::start(&ClusterConfig::loopback(3).flag(ELECTION_TIMEOUT));
    for round in ["first", "second"] {
        let leader = cluster.leader();
        use_cluster(&cluster.members[leader], round);
        cluster.members[leader].stop(Signal::KILL);
        for follower in [(leader + 1) % 3, (leader + 2) % 3] {
            wait_for_put(&cluster.members[follower]);
            use_cluster(&cluster.members[follower], "after the kill");
        }
        cluster.start_all();
    }
}

#[test]
fn a_leader_that_nobody_can_connect_to_stays_and_renews_leases() {
    check_unreachable_leader(3);
}

/// Its only follower is no majority.
#[test]
fn an_unreachable_leader_of_two_members_stays_too() {
    check_unreachable_leader(2);
}

/// A successor might reach fewer members. etcd renews no lease through a follower then.
fn check_unreachable_leader(size: usize) {
    if !server_is_ours() {
        return;
    }
    let mut cluster = Cluster::prepare(&ClusterConfig::loopback(size).default_timeouts());
    let proxies = PeerProxies::start(&mut cluster);
    cluster.start_all();
    let leader = cluster.leader();
    let follower = cluster.members[(leader + 1) % size].client();
    let lease = follower.grant(0, 600).expect("a lease");
    // Together they exceed gRPC's default limit of a message.
    for digit in ["1", "2", "3", "4", "5"] {
        eventually("a put", || follower.put_leased(&digit.repeat(1 << 20), "", lease).ok());
    }
    proxies.set(leader, Traffic::Held);
    assert_eq!(within(LIMIT * 2, "a renewal", || follower.keep_alive(lease).ok()), 600);
    assert_eq!(eventually("a time to live", || follower.time_to_live(lease).ok()).keys.len(), 5);
    assert_eq!(eventually("an answer", || follower.keep_alive(lease + 1).ok()), 0);
    cluster.members.iter().for_each(wait_for_put);
    for member in &cluster.members {
        use_cluster(member, "at once");
    }
    let log = cluster.members[leader].process().lines().concat();
    assert!(!log.contains("transferring leadership"), "{log}");
}

/// The election timeout is longer than the test waits, so only a check of the stream itself helps.
#[test]
fn a_put_succeeds_although_the_stream_to_its_member_loses_its_entry() {
    let mut cluster = Cluster::prepare(&ClusterConfig::loopback(3).flag(ELECTION_TIMEOUT));
    let proxies = PeerProxies::start(&mut cluster);
    cluster.start_all();
    let leader = cluster.leader();
    let follower = (leader + 1) % 3;
    use_cluster(&cluster.members[follower], "before");
    let client = cluster.members[follower].client().with_deadline(LIMIT);
    let at_leader = cluster.members[leader].client();
    proxies.set(follower, Traffic::Dropped);
    let put = std::thread::spawn(move || client.put("lost", "value"));
    eventually("the commit", || at_leader.get("lost", Consistency::Linearizable).ok()?);
    proxies.set(follower, Traffic::Forwarded);
    put.join().expect("no panic").expect("the put");
    use_cluster(&cluster.members[follower], "after");
}

/// As when a virtual machine is restored from an old snapshot.
#[test]
fn a_member_whose_disk_was_replaced_by_an_old_copy_votes_no_more_with_it() {
    // The leader outlasts the restart of its last follower.
    let mut cluster = Cluster::start(&ClusterConfig::loopback(3).flag(ELECTION_TIMEOUT));
    let first = cluster.leader();
    cluster.members.rotate_left(first);
    let [leader, follower, stale] = &mut cluster.members[..] else { unreachable!("three members") };
    let copy = DataCopy::of(follower);
    use_cluster(stale, "not in the copy");
    stale.stop(Signal::TERM);
    for number in 0..20 {
        use_cluster(follower, &format!("on two members {number}"));
    }
    follower.stop(Signal::TERM);
    copy.install(follower);
    follower.start();
    if !server_is_ours() {
        follower.process().wait_for_line("is out of range [lastIndex(");
        return;
    }
    follower.process().wait_for_line("this member has lost data");

    // With its vote, the stale member could lead without the entries that only the leader has.
    leader.stop(Signal::KILL);
    follower.stop(Signal::KILL);
    for member in [&mut *leader, follower, stale] {
        member.set_flag("--election-timeout", "1000");
    }
    follower.start();
    stale.start();
    follower.process().wait_for_line("cannot rejoin");
    assert!(stale.stays_unready(Duration::from_secs(3)) && !follower.is_ready());
    leader.start_serving();
    follower.wait_until_ready();
    let read = || follower.client().get("key", Consistency::Linearizable).ok()?;
    assert_eq!(eventually("a get", read).value, "on two members 19");
}
