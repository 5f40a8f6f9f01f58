//! What a follower that is dead, or whose disk is full or hangs, costs its leader.

use std::sync::Arc;
use std::time::Duration;

use etcd_raft::{DiskSpace, LogStats, PeerMetrics};
use tokio::time::sleep;

use crate::cluster::{Cluster, Config};
use crate::disk::{Crash, Speed};
use crate::member::Member;
use crate::scenarios::{PAIR, check};

const TRIO: Config = Config { members: 3, ..PAIR };

/// A cluster, and the id of a follower.
async fn start() -> (Cluster, u64) {
    let cluster = Cluster::new(TRIO).await;
    let follower = cluster.leader() % 3 + 1;
    (cluster, follower)
}

fn member(cluster: &Cluster, id: u64) -> Member {
    cluster.member(id).expect("it runs")
}

/// Writes the entries of six snapshots in twelve seconds, and returns the leader's log.
async fn write(cluster: &Cluster) -> LogStats {
    let leader = member(cluster, cluster.leader());
    for _ in 0..6 * TRIO.snapshot_entries {
        assert!(leader.clone().write().await);
        sleep(Duration::from_millis(200)).await;
    }
    leader.raft.log_stats().expect("an open log")
}

/// Writes, and asserts that the leader purges most of the entries.
async fn write_and_purge(cluster: &Cluster) {
    let log = write(cluster).await;
    assert!(log.last - log.first < 2 * TRIO.snapshot_entries, "{}..{}", log.first, log.last);
}

/// What the leader has counted for a follower.
fn metrics(cluster: &Cluster, follower: u64) -> Arc<PeerMetrics> {
    let peers = member(cluster, cluster.leader()).raft.metrics().peers();
    peers.into_iter().find(|(id, _)| id.0 == follower).expect("a known member").1
}

#[test]
fn a_dead_follower_gets_no_snapshot_until_it_is_back() {
    check(1, async {
        let (cluster, follower) = start().await;
        cluster.crash([follower], Crash::Kill).await;
        write_and_purge(&cluster).await;
        sleep(Duration::from_secs(30)).await;
        let snapshots = &metrics(&cluster, follower).snapshots_sent;
        assert_eq!((snapshots.failed.get(), snapshots.under_way.get()), (0, 0));
        cluster.recover().await;
        assert_eq!((snapshots.succeeded.get(), snapshots.failed.get()), (1, 0));
    });
}

/// A simulated member cannot tell that its log hangs, so it accepts each snapshot, which pins entries.
#[test]
fn a_follower_whose_log_hangs_does_not_stop_the_purge() {
    check(1, async {
        let (cluster, follower) = start().await;
        member(&cluster, follower).disk.log_speed.send_replace(Speed::Stalled);
        let before = write(&cluster).await.last;
        write(&cluster).await;
        let after = write(&cluster).await.first;
        assert!(after > before, "the log starts at {after}");
        cluster.recover().await;
    });
}

#[test]
fn a_follower_with_a_full_disk_does_not_stop_the_purge_and_is_rarely_offered_a_snapshot() {
    check(1, async {
        let (cluster, follower) = start().await;
        member(&cluster, follower).raft.set_disk_space(DiskSpace::Full);
        write_and_purge(&cluster).await;
        sleep(Duration::from_secs(40)).await;
        let snapshots = &metrics(&cluster, follower).snapshots_sent;
        let before = snapshots.failed.get();
        sleep(Duration::from_secs(20)).await;
        assert!((1..=5).contains(&(snapshots.failed.get() - before)));
        assert_eq!(snapshots.succeeded.get(), 0);
        member(&cluster, follower).raft.set_disk_space(DiskSpace::Enough);
        cluster.recover().await;
    });
}

/// Operators choose the survivor of a lost quorum by this number.
#[test]
fn a_follower_that_gets_only_heartbeats_reports_its_own_commit_index() {
    check(1, async {
        let (cluster, follower) = start().await;
        let raft = member(&cluster, follower).raft;
        raft.set_disk_space(DiskSpace::Full);
        write(&cluster).await;
        assert!(raft.backlog() > 0, "it has heard of later commits");
        assert_eq!(raft.status().committed, raft.log_stats().expect("an open log").last);
    });
}

#[test]
fn a_snapshot_for_a_follower_whose_disk_hangs_is_given_up() {
    check(1, async {
        let (cluster, follower) = start().await;
        cluster.crash([follower], Crash::Kill).await;
        write_and_purge(&cluster).await;
        cluster.start(follower).await;
        member(&cluster, follower).disk.state_speed.send_replace(Speed::Stalled);
        sleep(Duration::from_secs(70)).await;
        assert_eq!(metrics(&cluster, follower).snapshots_sent.failed.get(), 1);
        cluster.recover().await;
    });
}
