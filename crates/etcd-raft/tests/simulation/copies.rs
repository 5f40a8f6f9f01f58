//! A copy of a member's directory runs beside its original.

use std::time::Duration;

use tokio::time::sleep;

use crate::cluster::{Cluster, Config, Flags, eventually};
use crate::disk::Crash;
use crate::operator::copy;
use crate::scenarios::{PAIR, check};

#[test]
fn a_copy_of_a_follower_gets_no_entries_while_its_original_is_down() {
    check(1, async {
        let (cluster, follower) = three().await;
        cluster.run_copy_beside(follower, &[follower].into()).await;
        // Only its open streams speak for this original.
        cluster.network.change(|faults| faults.firewalled.insert(follower));
        cluster.run_copy_beside(follower, &[follower].into()).await;
    });
}

#[test]
fn a_copy_neither_votes_nor_is_elected_where_the_quorum_lacks_its_original() {
    check(2, async {
        let cluster = Cluster::new(Config { is_framed: false, pre_vote: false, ..PAIR }).await;
        for original in [1, 2] {
            sleep(Duration::from_secs(1)).await;
            cluster.run_copy_beside(original, &[original].into()).await;
            cluster.recover().await;
        }
    });
}

#[test]
fn an_old_copy_of_a_stopped_member_waits_and_keeps_its_data() {
    check(2, async {
        let (cluster, original) = three().await;
        let host = cluster.new_id();
        cluster.crash([original], Crash::Kill).await;
        copy(&original.to_string(), &host.to_string());
        cluster.recover().await;
        cluster.crash([original], Crash::Kill).await;
        for _ in 0..2 {
            cluster.start_with(host, Flags::DirectoryOf(original)).await;
            let waits = || cluster.member(host).is_some_and(|it| it.raft.is_rejoining());
            assert!(!waits(), "the status was stored");
            eventually("the copy notices its old data", waits).await;
            cluster.load(Duration::from_secs(20)).await;
            assert!(waits(), "safety: the copy has rejoined");
            cluster.crash([host], Crash::Kill).await;
        }
        cluster.recover().await;
    });
}

#[test]
fn an_empty_process_gets_no_entries_until_it_is_dialed() {
    check(2, async {
        let (cluster, follower) = three().await;
        cluster.network.change(|faults| faults.firewalled.insert(follower));
        cluster.wipe_and_start(follower, Flags::Existing).await;
        cluster.load(Duration::from_secs(10)).await;
        let status = cluster.member(follower).expect("it runs").raft.status();
        assert_eq!(status.applied.index, 0, "safety: a stranger has the data");
        cluster.recover().await;
    });
}

#[test]
fn a_copy_that_got_in_is_put_out_when_its_original_answers() {
    check(2, async {
        let (cluster, original) = three().await;
        let host = cluster.new_id();
        cluster.crash([original], Crash::Kill).await;
        copy(&original.to_string(), &host.to_string());
        cluster.start_with(host, Flags::DirectoryOf(original)).await;
        let process = cluster.member(host).expect("it runs");
        assert!(process.clone().write().await, "liveness: a member at a new address is refused");
        cluster.start(original).await;
        cluster.assert_serves(original).await;
        assert!(!process.write().await, "safety: two processes are one member");
    });
}

#[test]
fn of_two_processes_that_nobody_can_dial_the_first_stays_the_member() {
    check(2, async {
        let (cluster, original) = three().await;
        let host = cluster.new_id();
        cluster.crash([original], Crash::Kill).await;
        copy(&original.to_string(), &host.to_string());
        cluster.network.change(|faults| faults.firewalled.insert(original));
        cluster.start(original).await;
        sleep(Duration::from_millis(200)).await;
        cluster.start_with(host, Flags::DirectoryOf(original)).await;
        assert!(!cluster.member(host).expect("it runs").write().await, "safety: the copy got in");
        cluster.assert_serves(original).await;
    });
}

/// Three members that need no snapshots, and one of the followers.
async fn three() -> (Cluster, u64) {
    let cluster = Cluster::new(Config { members: 3, snapshot_entries: 5000, ..PAIR }).await;
    let follower = cluster.leader() % 3 + 1;
    (cluster, follower)
}
