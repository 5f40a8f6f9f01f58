//! Members of an old cluster return after a restore or `--force-new-cluster`.

use super::recovery::{self, ELECTIONS, Writes};
use etcd_tests::data_directory::DataCopy;
use etcd_tests::process::server_is_ours;
use etcd_tests::wait::{PATIENCE, eventually};
use etcd_tests::{Cluster, Member, Signal, data_directory, growth};

/// The old leader's messages race with the start of the forced member.
const FORCED_STARTS: usize = 3;

#[test]
fn the_others_exit_beside_a_forced_member_until_that_is_taken_back() {
    if !server_is_ours() {
        return;
    }
    let mut cluster = Cluster::start(&recovery::config(3));
    let early = Writes::through(&cluster.members[0], "early/", 20);
    let (forced, others) = cluster.members.split_first_mut().expect("three members");
    forced.stop(Signal::TERM);
    let copy = DataCopy::of(forced);
    let late = Writes::through(&others[0], "late/", 20);
    others.iter_mut().for_each(Member::kill);
    forced.set_flag("--force-new-cluster", "true");
    forced.start_serving();
    for at in [0, 1, 0] {
        others[at].start();
        assert!(others[at].stays_unready(PATIENCE), "it serves after its removal");
        others[at].take_process().wait_for_exit();
    }
    early.check(std::slice::from_ref(forced));

    forced.kill();
    forced.set_flag("--force-new-cluster", "false");
    copy.install(forced);
    recovery::supervise_until_serving(&mut cluster.members);
    late.check(&cluster.members);
}

#[test]
fn a_follower_that_is_behind_is_forced_while_the_old_leader_runs() {
    if !server_is_ours() {
        return;
    }
    for _ in 0..FORCED_STARTS {
        let mut cluster = Cluster::start(&recovery::config(3));
        recovery::lead(&cluster, 1);
        let early = Writes::through(&cluster.members[1], "early/", 20);
        early.check(&cluster.members);
        // A member can apply entries before its own log has them, so a kill could lose the last ones.
        cluster.members[0].stop(Signal::TERM);
        // One entry for each put, so the old commit index lies far beyond the forced member's log.
        let leader = cluster.members[1].client();
        for _ in 0..50 {
            eventually("a put", || leader.put("old/key", "").ok());
        }
        for (is_forced, prefix) in [("true", "forced/"), ("false", "restarted/")] {
            cluster.members[0].set_flag("--force-new-cluster", is_forced);
            let client = cluster.members[0].start_serving();
            Writes::through(&cluster.members[0], prefix, 5);
            early.check(&cluster.members[..1]);
            assert_eq!(client.get_prefix("old/"), Ok(Vec::new()), "it followed the old leader");
            cluster.members[0].kill();
        }
    }
}

#[test]
fn an_old_member_does_not_serve_beside_a_restored_cluster_with_its_ids() {
    if !server_is_ours() {
        return;
    }
    let mut cluster = Cluster::start(&recovery::config(3));
    let saved = Writes::through(&cluster.members[0], "saved/", 20);
    let snapshot = cluster.home.path().join("snapshot.db");
    cluster.members[0].client().save_snapshot(&snapshot).expect("a snapshot");
    // The old member's term is higher than that of the restored cluster.
    for index in [0, 1, 2] {
        recovery::lead(&cluster, index);
    }
    Writes::through(&cluster.members[2], "discarded/", 30);
    cluster.members.iter_mut().for_each(Member::kill);
    let (old, restored) = cluster.members.split_last_mut().expect("three members");
    restored.iter().for_each(|member| data_directory::restore(member, &snapshot));
    recovery::supervise_until_serving(restored);
    let new = Writes::through(&restored[0], "new/", 100);

    old.start();
    assert!(old.stays_unready(ELECTIONS), "the old member serves");
    new.check(restored);
    old.process().wait_for_line("history mismatch");

    old.kill();
    old.delete_data();
    growth::set_joining_flags(&mut cluster, 2);
    cluster.start_all();
    saved.check(&cluster.members);
    new.check(&cluster.members);
    for member in &cluster.members {
        assert_eq!(member.client().get_prefix("discarded/"), Ok(Vec::new()));
    }
}
