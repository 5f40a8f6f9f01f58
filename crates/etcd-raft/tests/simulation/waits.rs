//! A write waits only for its own way to a quorum, and a read for the round before its own.

use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use tokio::time::{Instant, sleep};

use crate::cluster::{Cluster, Config};
use crate::disk::{Crash, Speed};
use crate::member::{Member, deadline};
use crate::scenarios::{PAIR, check};
use crate::slow_cluster::Slowness;

const MILLISECOND: Duration = Duration::from_millis(1);
const TRIO: Config = Config { members: 3, snapshot_entries: 5000, latency: MILLISECOND, ..PAIR };
const ROUND_TRIP: Duration = Duration::from_millis(300);
/// A round trip with its share of the syncs, the applies and the timers' rounding.
const HOP: Duration = Duration::from_millis(308);

async fn distant_cluster() -> (Cluster, [Member; 2]) {
    let cluster = Cluster::new(TRIO).await;
    let slowness =
        Slowness { disks: 3, sync: MILLISECOND, round_trip: ROUND_TRIP, ..Slowness::default() };
    cluster.slow_down(slowness);
    let members = cluster.leader_and_follower();
    for member in &members {
        member.disk.state_speed.send_replace(Speed::Steady(MILLISECOND));
    }
    cluster.assert_serves_slowly().await;
    (cluster, members)
}

/// The longest time that a write of eight independent clients takes.
async fn slowest_write(member: &Member) -> Duration {
    let client = |_| async {
        let mut slowest = Duration::ZERO;
        for _ in 0..20 {
            sleep(rand::random_range(Duration::ZERO..ROUND_TRIP / 10)).await;
            let start = Instant::now();
            assert!(member.clone().write().await);
            slowest = slowest.max(start.elapsed());
        }
        slowest
    };
    join_all((0..8).map(client)).await.into_iter().max().expect("eight clients")
}

#[test]
fn a_write_between_distant_members_waits_for_no_other_write() {
    check(1, async {
        let (_cluster, [leader, follower]) = distant_cluster().await;
        for (member, hops) in [(leader, 1), (follower, 2)] {
            let slowest = slowest_write(&member).await;
            assert!(slowest <= HOP * hops, "{slowest:?} for {hops} round trips");
        }
    });
}

#[test]
fn each_of_many_reads_waits_for_a_round_that_began_after_it() {
    check(1, async {
        let (_cluster, [leader, _]) = distant_cluster().await;
        let client = |_| async {
            for _ in 0..5 {
                sleep(rand::random_range(Duration::ZERO..ROUND_TRIP)).await;
                let start = Instant::now();
                assert!(leader.clone().read().await);
                let took = start.elapsed();
                assert!((ROUND_TRIP..=HOP * 2).contains(&took), "{took:?}");
            }
        };
        join_all((0..64).map(client)).await;
    });
}

#[test]
fn a_write_waits_for_no_expiry_of_a_lease() {
    check(1, async {
        let (_cluster, [leader, _]) = distant_cluster().await;
        let expiries = async {
            for _ in 0..8 {
                assert!(leader.propose_expiry().await);
            }
        };
        let ((), slowest) = tokio::join!(expiries, slowest_write(&leader));
        assert!(slowest <= HOP, "{slowest:?}");
    });
}

/// Makes more commits than openraft's default queues to the state machine hold.
async fn write_beside_stalled_apply(cluster: &Cluster, stalled: Member, healthy: Member) {
    cluster.crash([6 - stalled.id - healthy.id], Crash::Kill).await;
    stalled.disk.state_speed.send_replace(Speed::Stalled);
    for number in 0..2300 {
        assert!(healthy.propose(&[], deadline()).await, "write {number}");
    }
    assert!(stalled.raft.backlog() > 2200);
    cluster.recover().await;
}

#[test]
fn a_follower_whose_apply_hangs_stays_in_the_quorum() {
    check(1, async {
        let cluster = Cluster::new(TRIO).await;
        let [leader, follower] = cluster.leader_and_follower();
        write_beside_stalled_apply(&cluster, follower, leader).await;
    });
}

#[test]
fn a_leader_whose_apply_hangs_stays_in_the_quorum() {
    check(1, async {
        let cluster = Cluster::new(TRIO).await;
        let [leader, follower] = cluster.leader_and_follower();
        write_beside_stalled_apply(&cluster, leader, follower).await;
    });
}

#[test]
fn a_member_whose_apply_hangs_leaves_the_election_to_the_others() {
    check(4, async {
        let cluster = Cluster::new(TRIO).await;
        let [leader, stalled] = cluster.leader_and_follower();
        stalled.disk.state_speed.send_replace(Speed::Stalled);
        assert!(leader.propose(&leader.id.to_be_bytes(), deadline()).await);
        sleep(Duration::from_secs(2)).await;
        let crash = if rand::random() { Crash::Kill } else { Crash::PowerCut };
        cluster.crash([leader.id], crash).await;
        cluster.assert_writable().await;
        assert_eq!(cluster.leader(), 6 - leader.id - stalled.id);
    });
}

#[test]
fn callers_that_give_up_add_no_work_to_a_slow_apply() {
    check(1, async {
        let cluster = Cluster::new(TRIO).await;
        let members = cluster.leader_and_follower();
        for member in &members {
            member.disk.state_speed.send_replace(Speed::Stalled);
        }
        for member in members.iter().cycle().take(100) {
            let deadline = Instant::now() + MILLISECOND * 30;
            assert!(!member.propose(&member.id.to_be_bytes(), deadline).await);
        }
        let backlog = members[0].raft.backlog();
        assert!(backlog <= 16, "{backlog} entries");
        cluster.recover().await;
    });
}

#[test]
fn a_member_whose_apply_hangs_frees_the_commands_of_callers_that_gave_up() {
    check(1, async {
        let cluster = Cluster::new(TRIO).await;
        let [_, stalled] = cluster.leader_and_follower();
        stalled.disk.state_speed.send_replace(Speed::Stalled);
        let soon = || Instant::now() + MILLISECOND * 30;
        for _ in 0..8 {
            assert!(!stalled.propose(&stalled.id.to_be_bytes(), soon()).await);
        }
        // The batcher takes only some of these from its channel at first.
        let command = Bytes::from(vec![0; 100]);
        let results = join_all((0..3000).map(|_| stalled.raft.propose(command.clone(), soon())));
        assert!(results.await.iter().all(Result::is_err));
        sleep(Duration::from_secs(1)).await;
        assert!(command.is_unique(), "the member still holds the command");
        cluster.recover().await;
    });
}
