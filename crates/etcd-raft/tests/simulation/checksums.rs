//! Members that apply commands differently.

use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use etcd_raft::Agreement;
use tokio::time::sleep;

use crate::cluster::{Cluster, Config, Flags};
use crate::disk::Crash;
use crate::scenarios::{PAIR, check};

const TRIO: Config = Config { members: 3, ..PAIR };

/// Lets each of these members get an outcome of its own for one write, and waits for a second.
async fn diverge(cluster: &Cluster, ids: &[u64]) {
    for &id in ids {
        cluster.member(id).expect("it runs").defect.store(id as u32, Relaxed);
    }
    let leader = cluster.member(cluster.leader()).expect("it runs");
    leader.spawn(|leader| leader.write());
    drop(leader);
    sleep(Duration::from_secs(1)).await;
}

fn exited(cluster: &Cluster) -> Vec<u64> {
    cluster.ids().into_iter().filter(|id| cluster.has_exited(*id)).collect()
}

async fn assert_all_agree(cluster: &Cluster) {
    for member in cluster.ids().into_iter().filter_map(|id| cluster.member(id)) {
        assert_eq!(member.raft.compare_checksums().await, Agreement::Agreed, "{}", member.id);
    }
}

#[test]
fn a_follower_a_leader_or_a_learner_that_differs_stops_within_a_second() {
    check(3, async {
        let cluster = Cluster::new(TRIO).await;
        let learner = cluster.add(true).await;
        for id in [cluster.leader() % 3 + 1, learner, cluster.leader()] {
            diverge(&cluster, &[id]).await;
            assert_eq!(exited(&cluster), [id]);
            cluster.wipe_and_start(id, Flags::Existing).await;
            cluster.recover().await;
            assert_all_agree(&cluster).await;
        }
    });
}

#[test]
fn without_a_majority_all_are_disputed_and_none_gives_up_its_data() {
    check(2, async {
        let cluster = Cluster::new(TRIO).await;
        diverge(&cluster, &[1, 2, 3]).await;
        cluster.crash([3], Crash::Kill).await;
        sleep(Duration::from_secs(5)).await;
        assert_eq!(exited(&cluster), [0; 0]);
        assert!([1, 2].iter().all(|id| cluster.member(*id).expect("it runs").raft.is_disputed()));
    });
}

#[test]
fn members_that_were_upgraded_one_after_the_other_compare() {
    check(3, async {
        let cluster = Cluster::new(TRIO).await;
        for without_checksum in [1.0, 0.0] {
            *cluster.without_checksum.lock() = without_checksum;
            for id in cluster.ids() {
                cluster.crash([id], Crash::Kill).await;
                cluster.recover().await;
            }
        }
        sleep(Duration::from_secs(1)).await;
        cluster.recover().await;
        assert_all_agree(&cluster).await;
        diverge(&cluster, &[2]).await;
        assert_eq!(exited(&cluster), [2]);
    });
}
