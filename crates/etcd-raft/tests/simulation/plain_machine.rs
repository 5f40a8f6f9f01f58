//! A state machine that overrides nothing is as safe as the server's.

use std::time::Duration;

use etcd_membership::{Change, Error, Member, MemberId};
use etcd_raft::ChangeError;
use tokio::time::sleep;

use crate::cluster::{Cluster, Config, Flags, Machine, eventually};
use crate::disk::{Crash, Syncs};
use crate::member::deadline;
use crate::nemesis;
use crate::network::url;
use crate::process::{Simulator, run_new_seeds, seconds, setting};
use crate::scenarios::{PAIR, check};

const TRIO: Config = Config { members: 3, machine: Machine::Plain, ..PAIR };

#[test]
fn random_faults_cause_no_violation_either() {
    let simulator = Simulator::new(nemesis::run(seconds(), Syncs::Honest, Machine::Plain));
    if let Some(rounds) = setting("ETCD_TEST_ROUNDS") {
        return run_new_seeds(&simulator, rounds, |_| format!("simulated {} s", seconds()));
    }
    for seed in setting("ETCD_TEST_SEED").map_or(1..=3, |seed| seed..=seed) {
        simulator.run(seed).assert_passed();
    }
}

#[test]
fn a_wiped_member_and_one_that_is_behind_elect_no_leader() {
    check(2, async {
        let cluster = Cluster::new(TRIO).await;
        let leader = cluster.leader();
        let [behind, wiped] = [leader % 3 + 1, (leader + 1) % 3 + 1];
        sleep(Duration::from_millis(300)).await;
        cluster.crash([behind], Crash::PowerCut).await;
        cluster.assert_writable().await;
        cluster.crash([leader], Crash::Kill).await;
        cluster.wipe_and_start(wiped, Flags::Original).await;
        cluster.start(behind).await;
        assert!(!cluster.member(behind).expect("it runs").write().await);
        assert!(cluster.member(wiped).expect("it runs").raft.is_rejoining());
        cluster.recover().await;
    });
}

/// Member 3 is as if it had never run. Only member 1 knows that the cluster exists.
#[test]
fn a_wiped_founder_and_one_without_data_do_not_found_the_cluster_again() {
    check(2, async {
        let cluster = Cluster::new(TRIO).await;
        cluster.crash(1..=3, Crash::Kill).await;
        for id in [2, 3] {
            cluster.wipe(id);
            cluster.start_with(id, Flags::Original).await;
        }
        let founder = cluster.member(3).expect("it runs");
        assert!(!founder.clone().write().await);
        assert_eq!(founder.raft.status().leader, None);
        cluster.start(1).await;
        eventually("the news of the cluster", || founder.raft.is_rejoining()).await;
    });
}

#[test]
fn a_quorum_that_needs_a_new_member_waits_until_all_members_answer() {
    check(2, async {
        let cluster = Cluster::new(Config { members: 2, ..TRIO }).await;
        let id = cluster.new_id();
        cluster.change(Change::Add(Member::unstarted(MemberId(id), vec![url(id)]))).await;
        sleep(Duration::from_secs(2)).await;
        let leader = cluster.leader();
        cluster.crash([leader], Crash::Kill).await;
        cluster.start(id).await;
        assert!(!cluster.member(3 - leader).expect("it runs").write().await);
        cluster.recover().await;
    });
}

#[test]
fn a_removed_member_stops_and_its_id_stays_taken() {
    check(2, async {
        let cluster = Cluster::new(TRIO).await;
        let removed = cluster.leader() % 3 + 1;
        cluster.change(Change::Remove(MemberId(removed))).await;
        eventually("the removed member stops", || cluster.has_exited(removed)).await;
        // The entry is purged, so a new member learns of it only from a snapshot.
        for _ in 0..30 {
            cluster.assert_writable().await;
        }
        let added = cluster.add(false).await;
        assert!(cluster.checker().lock().snapshot_receivers.contains(&added));
        cluster.crash(cluster.hosts(), Crash::Kill).await;
        cluster.recover().await;
        for member in cluster.ids().into_iter().filter_map(|id| cluster.member(id)) {
            assert!(member.raft.members().is_removed(MemberId(removed)));
            let again = Change::Add(Member::unstarted(MemberId(removed), vec![url(removed)]));
            let refused = member.raft.change_members(again, deadline()).await;
            assert_eq!(refused, Err(ChangeError::Refused(Error::IdRemoved)));
        }
    });
}
