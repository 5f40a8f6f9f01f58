//! The log tells of leaders, members, disks and clocks.

use super::log_reader::{id, lines, wait_for};
use etcd_tests::client::Consistency;
use etcd_tests::process::server_is_ours;
use etcd_tests::torture::preload;
use etcd_tests::wait::{PATIENCE, eventually};
use etcd_tests::{
    Cluster, ClusterConfig, Fixture, Scrape, Signal, StalledDisk, http_client, ports,
};
use std::collections::BTreeSet;
use std::time::Duration;

/// Waits until all running members have logged the current leader, and returns its index.
fn logged_leader(cluster: &Cluster) -> usize {
    eventually("the leader in all logs", || {
        let at = cluster.leader();
        let leader = &cluster.members[at];
        let (id, term) = (id(leader), leader.client().status().ok()?.raft_term);
        lines(leader, &[&format!("{id} became leader at term {term}")]).pop()?;
        for member in cluster.members.iter().filter(|member| member.is_started()) {
            let line = lines(member, &["raft.node: "]).pop()?;
            let change = line["msg"].as_str()?.strip_suffix(&format!(" {id} at term {term}"))?;
            (change.ends_with("elected leader") || change.ends_with(" to")).then_some(())?;
        }
        Some(at)
    })
}

#[test]
fn members_connect_in_the_framed_protocol_with_and_without_tls() {
    if !server_is_ours() {
        return;
    }
    for config in [ClusterConfig::loopback(2), ClusterConfig::loopback(2).tls()] {
        for member in &Cluster::start(&config).members {
            assert_eq!(wait_for(member, &["peer became active"])["protocol"], "framed");
        }
    }
}

#[test]
fn a_survivor_logs_the_loss_of_two_leaders_and_the_recovery() {
    let mut cluster = Cluster::start(&ClusterConfig::loopback(3).default_timeouts());
    let ids: Vec<String> = cluster.members.iter().map(id).collect();
    for (at, member) in cluster.members.iter().enumerate() {
        for other in [1, 2] {
            wait_for(member, &["peer became active", &ids[(at + other) % 3]]);
        }
    }
    let [first, second] = [(); 2].map(|()| {
        let leader = logged_leader(&cluster);
        cluster.members[leader].stop(Signal::KILL);
        leader
    });
    let survivor = &cluster.members[3 - first - second];
    wait_for(survivor, &["peer became inactive", &ids[first]]);
    wait_for(survivor, &["peer became inactive", &ids[second]]);
    wait_for(survivor, &["raft.node: ", " lost leader "]);
    wait_for(survivor, &[" is starting a new election at term "]);
    if server_is_ours() {
        assert_eq!(wait_for(survivor, &["no leader: quorum is not active"])["voters"], 3);
        let mut failed_probes = 0;
        eventually("ten failed probes", || {
            let health =
                http_client::request("GET", &format!("{}/health", survivor.client_url), &[])?;
            failed_probes += u32::from(health.body.contains("NO LEADER"));
            (failed_probes == 10).then_some(())
        });
    }
    cluster.start_all();
    logged_leader(&cluster);
    let probes = lines(&cluster.members[3 - first - second], &["/health false; no leader"]);
    assert_eq!(probes.len(), usize::from(server_is_ours()));
}

#[test]
fn a_leader_logs_that_it_has_lost_its_quorum() {
    let cluster = Cluster::start(&ClusterConfig::loopback(2).default_timeouts());
    // The leader may change before its follower is paused.
    eventually("a leader that steps down", || {
        let leader = logged_leader(&cluster);
        let (leader, follower) = (&cluster.members[leader], &cluster.members[1 - leader]);
        follower.process().signal(Signal::STOP);
        let line = "stepped down to follower since quorum is not active";
        let line = leader.process().find_line(line, PATIENCE / 12);
        follower.process().signal(Signal::CONT);
        line
    });
    logged_leader(&cluster);
}

#[test]
fn both_sides_log_a_partition_and_each_election_once() {
    let cluster = Cluster::start(&ClusterConfig::namespaces().default_timeouts());
    let network = cluster.network.as_ref().expect("the members have namespaces");
    let leader = logged_leader(&cluster);
    let (cut_off, other) = (&cluster.members[leader], &cluster.members[(leader + 1) % 3]);
    let ids = [id(cut_off), id(other)];
    network.partition(leader);
    wait_for(cut_off, &["peer became inactive", &ids[1]]);
    wait_for(cut_off, &["raft.node: ", " lost leader "]);
    wait_for(other, &["peer became inactive", &ids[0]]);
    eventually("another leader", || other.client().put("key", "value").ok());
    network.heal(leader);
    logged_leader(&cluster);
    eventually("a peer that is active again", || {
        (lines(other, &["peer became active", &ids[0]]).len() > 1).then_some(())
    });
    for member in &cluster.members {
        let elections = lines(member, &[" became leader at term "]);
        let distinct: BTreeSet<_> = elections.iter().map(|line| line["msg"].as_str()).collect();
        assert_eq!(distinct.len(), elections.len(), "{elections:?}");
    }
}

#[test]
fn late_heartbeats_and_slow_read_indexes_are_logged() {
    // etcd logs its late heartbeats only after a slow write.
    if !server_is_ours() {
        return;
    }
    let cluster = Cluster::start(&ClusterConfig::loopback(2).default_timeouts());
    // The leader may change before it is paused.
    eventually("both lines", || {
        let leader = cluster.leader();
        let (leader, follower) = (&cluster.members[leader], &cluster.members[1 - leader]);
        leader.process().pause();
        let client = follower.client().with_deadline(Duration::from_secs(1));
        client.get("key", Consistency::Linearizable).expect_err("there is no quorum");
        leader.process().signal(Signal::CONT);
        lines(follower, &["waiting for ReadIndex response took too long"]).pop()?;
        leader.process().find_line("leader failed to send out heartbeat on time", PATIENCE / 36)
    });
}

#[test]
fn changes_of_the_members_are_logged() {
    let mut cluster =
        Cluster::prepare(&ClusterConfig::loopback(2).flag("--strict-reconfig-check=false"));
    let [first, second] = &mut cluster.members[..] else { panic!("two members") };
    first.set_flag("--initial-cluster", &format!("m1={}", first.peer_url));
    second.set_flag("--initial-cluster-state", "existing");
    let client = first.start_serving();
    let url = format!("http://127.0.0.1:{}", ports::free());
    let added = client.add_learner(&url).expect("added").member.expect("a member").id;
    let hex = format!("{added:x}");
    assert_eq!(wait_for(first, &["\"added member", &hex])["added-peer-peer-urls"][0], url);
    for url in ["", "whatever", "127.0.0.1:1"].into_iter().filter(|_| server_is_ours()) {
        let refusal = client.update_member(added, url).expect_err("not a URL");
        assert_eq!(refusal.message, "etcdserver: given member URLs are invalid");
    }
    client.update_member(added, &second.peer_url).expect("updated");
    assert_eq!(wait_for(first, &["\"updated member"])["updated-remote-peer-id"], hex);
    second.start_serving();
    eventually("a promotion", || client.promote_member(added).ok());
    assert_eq!(wait_for(first, &["\"promote member"])["promoted-member-id"], hex);
    client.remove_member(added).expect("removed");
    assert_eq!(wait_for(first, &["\"removed member"])["removed-remote-peer-id"], hex);
    let series = format!("etcd_network_known_peers{{Local=\"{}\",Remote=\"{hex}\"}}", id(first));
    let scrape = Scrape::of(&first.client_url);
    assert!(scrape.has(&series) && scrape.value(&series) == 0.0);
}

#[test]
fn a_sync_that_hangs_is_logged_before_it_returns() {
    // Preloaded libraries have no effect on Go programs.
    if !server_is_ours() {
        return;
    }
    let fixture = Fixture::new();
    let mut member = fixture.member(&[]);
    let disk = StalledDisk::under(&mut member, fixture.home());
    let client = member.start_serving().with_deadline(Duration::from_millis(500));
    disk.hold();
    eventually("a sync", || {
        client.put("key", "value").expect_err("the disk hangs");
        disk.has_blocked_sync().then_some(())
    });
    assert_eq!(wait_for(&member, &["slow fdatasync"])["expected-duration"], "1s");
    disk.release();
    wait_for(&member, &["no longer slow"]);
}

#[test]
fn a_clock_that_jumps_is_logged_with_its_drift() {
    if !server_is_ours() {
        return;
    }
    let mut cluster = Cluster::prepare(&ClusterConfig::loopback(2));
    let clocks = preload::install(&mut cluster, None);
    cluster.start_all();
    let (member, peer) = (&cluster.members[0], id(&cluster.members[1]));
    clocks[0].set_offset(3600);
    wait_for(member, &["clock has jumped", "forward"]);
    wait_for(member, &["prober found high clock drift", &peer]);
    clocks[0].set_offset(0);
    wait_for(member, &["clock has jumped", "backward"]);
    wait_for(member, &["the clocks agree again", &peer]);
}
