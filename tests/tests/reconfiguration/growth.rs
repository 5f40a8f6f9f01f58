//! A cluster of one grows to three and five under load, and shrinks again.

use super::membership;
use etcd_tests::wait::eventually;
use etcd_tests::{Cluster, ClusterConfig, History, Signal, process};

/// Concurrent writers. Each phase of a test uses its own key prefix.
struct Load {
    history: History,
    prefix: &'static str,
}

impl Load {
    fn start(urls: &[String], prefix: &'static str) -> Load {
        Load { history: History::start(urls, 4, prefix), prefix }
    }

    fn wait_for_progress(&self) {
        self.history.wait_for_more(20);
    }

    /// Checks that every member has all acknowledged writes.
    fn check(self, cluster: &Cluster) {
        let record = self.history.finish();
        cluster.wait_for_same_revision();
        for member in &cluster.members {
            let stored = member.client().get_prefix(self.prefix).expect("a serializable read");
            record.check(&member.name, &stored);
        }
    }
}

#[test]
fn a_cluster_grows_to_five_and_removes_its_leader_without_losing_a_write() {
    // The log is short, so a joining member needs a snapshot.
    let config = ClusterConfig::loopback(1)
        .flag("--snapshot-count=50")
        .flag("--snapshot-catchup-entries=10");
    let mut cluster = Cluster::start(&config);
    let load = Load::start(&cluster.client_urls(), "growth/");
    for name in ["m2", "m3", "m4", "m5"] {
        let index = membership::prepare(&mut cluster, name);
        membership::add(&mut cluster, 0, index);
        membership::start(&mut cluster, index);
        load.wait_for_progress();
    }
    let names = ["m1", "m2", "m3", "m4", "m5"].map(|name| (name.to_owned(), false));
    assert_eq!(membership::member_list(&cluster, 4), names);
    load.check(&cluster);

    // Remove the leader through another member.
    let leader = cluster.leader();
    let (id, via) = (cluster.members[leader].id(), (leader + 1) % 5);
    let load = Load::start(&[cluster.members[via].client_url.clone()], "departure/");
    load.wait_for_progress();
    let client = cluster.members[via].client();
    membership::retry_until_healthy(|| client.remove_member(id));
    let mut process = cluster.members[leader].take_process();
    let status = process.wait_for_exit();
    assert!(status.success(), "a removed member must exit cleanly: {status}");
    let removed = cluster.members.remove(leader);
    load.wait_for_progress();
    assert!(membership::member_list(&cluster, 0).iter().all(|(name, _)| *name != removed.name));
    load.check(&cluster);

    // Restart all members from their data directories.
    for member in &mut cluster.members {
        member.stop(Signal::KILL);
    }
    cluster.start_all();
    let load = Load::start(&cluster.client_urls(), "return/");
    load.wait_for_progress();
    load.check(&cluster);
}

#[test]
fn a_cluster_with_tls_grows_to_three_and_loses_its_leader() {
    let mut cluster = Cluster::start(&ClusterConfig::loopback(1).tls());
    cluster.members[0].client().put("a", "0").expect("one serves");
    for name in ["m2", "m3"] {
        let index = membership::prepare(&mut cluster, name);
        membership::add(&mut cluster, 0, index);
        membership::start(&mut cluster, index);
        cluster.members[index].client().put("a", name).expect("it serves");
    }
    let leader = cluster.leader();
    cluster.members[leader].stop(Signal::KILL);
    let client = cluster.members[(leader + 1) % 3].client();
    eventually("a put without the first leader", || client.put("a", "1").ok());
}

#[test]
fn a_cluster_of_two_shrinks_to_one() {
    let mut cluster = Cluster::start(&ClusterConfig::loopback(1));
    let index = membership::prepare(&mut cluster, "m2");
    membership::add(&mut cluster, 0, index);
    membership::start(&mut cluster, index);
    cluster.members[1].client().put("a", "1").expect("two serve");
    let first = cluster.members[0].id();
    // Remove the first member, whether or not it is the leader.
    let client = cluster.members[1].client();
    membership::retry_until_healthy(|| client.remove_member(first));
    let status = cluster.members[0].take_process().wait_for_exit();
    assert!(status.success(), "{status}");
    cluster.members.remove(0);
    eventually("a put", || client.put("a", "2").ok());
    assert_eq!(membership::member_list(&cluster, 0), [("m2".to_owned(), false)]);
    cluster.members[0].stop(Signal::KILL);
    cluster.start_all();
    cluster.members[0].client().put("a", "3").expect("one serves again");
}

/// In etcd the first member loses its quorum and cannot remove the second. Here it keeps serving
/// until the second has caught up, and only then do both vote.
#[test]
fn a_second_voter_that_never_starts_can_be_removed() {
    if !process::server_is_ours() {
        return;
    }
    let mut cluster = Cluster::start(&ClusterConfig::loopback(1));
    let index = membership::prepare(&mut cluster, "m2");
    let id = membership::add(&mut cluster, 0, index);
    let client = cluster.members[0].client();
    client.put("a", "1").expect("the first member still serves");
    let response = client.remove_member(id).expect("the second member is removed");
    assert_eq!(response.members.len(), 1);
    client.put("a", "2").expect("the first member still serves");
}
