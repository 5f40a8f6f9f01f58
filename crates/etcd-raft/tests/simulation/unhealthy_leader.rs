//! A leader that cannot serve hands over, and one that is only as slow as the others does not.

use std::time::Duration;

use tokio::time::{Instant, sleep};

use crate::cluster::{Cluster, Config};
use crate::disk::Speed;
use crate::member::Member;
use crate::scenarios::{PAIR, check};

const TRIO: Config = Config { members: 3, snapshot_entries: 5000, ..PAIR };
const SECOND: Duration = Duration::from_secs(1);

/// Writes a command that is applied at the speed of the state's device.
async fn write_slowly(member: &Member, limit: Duration) -> bool {
    member.propose(&member.id.to_be_bytes(), Instant::now() + limit).await
}

#[test]
fn a_leader_whose_apply_is_stuck_costs_the_others_no_write_and_no_lease() {
    check(2, async {
        let cluster = Cluster::new(TRIO).await;
        let [leader, follower] = cluster.leader_and_follower();
        // It does not get leadership back for its priority.
        leader.raft.set_leader_priority(9);
        leader.disk.state_speed.send_replace(Speed::Stalled);
        let term = follower.raft.status().term;
        for _ in 0..60 {
            assert!(write_slowly(&follower, SECOND / 2).await);
            sleep(SECOND / 2).await;
        }
        cluster.assert_lease_ends(2, SECOND * 2).await;
        assert_eq!(follower.raft.status().term, term + 1);
    });
}

#[test]
fn a_long_apply_at_the_leader_delays_no_write_at_the_others() {
    check(1, async {
        let cluster = Cluster::new(TRIO).await;
        let [leader, follower] = cluster.leader_and_follower();
        let term = follower.raft.status().term;
        leader.disk.state_speed.send_replace(Speed::Stalled);
        assert!(write_slowly(&follower, SECOND).await);
        // The expiry of a lease waits for the apply, and must hold up nothing meanwhile.
        let expiry = leader.propose_expiry();
        let writes = async {
            for _ in 0..40 {
                assert!(write_slowly(&follower, SECOND / 2).await);
            }
            cluster.heal();
        };
        assert!(tokio::join!(expiry, writes).0);
        assert_eq!(follower.raft.status().term, term);
    });
}

#[test]
fn a_stuck_apply_at_the_leader_fills_no_stream_of_a_busy_follower() {
    check(1, async {
        let cluster = Cluster::new(TRIO).await;
        let [leader, follower] = cluster.leader_and_follower();
        leader.disk.state_speed.send_replace(Speed::Stalled);
        assert!(write_slowly(&follower, SECOND).await);
        let (follower, end) = (&follower, Instant::now() + SECOND * 4);
        let clients = (0..100).map(|client| async move {
            sleep(SECOND * client / 100).await;
            while Instant::now() < end {
                assert!(follower.propose(&[], Instant::now() + SECOND).await);
                sleep(rand::random_range(Duration::ZERO..SECOND / 10)).await;
            }
        });
        futures_util::future::join_all(clients).await;
    });
}

#[test]
fn a_series_of_long_applies_at_the_leader_keeps_no_lease_from_expiring() {
    check(1, async {
        let cluster = Cluster::new(TRIO).await;
        let [leader, _] = cluster.leader_and_follower();
        leader.disk.state_speed.send_replace(Speed::Steady(SECOND / 2));
        for _ in 0..3 {
            leader.spawn(|leader| async move { while write_slowly(&leader, SECOND * 9).await {} });
            sleep(SECOND / 3).await;
        }
        let expiry = leader.propose_expiry();
        assert!(expiry.await);
    });
}

#[test]
fn a_follower_whose_apply_is_stuck_is_not_the_successor() {
    check(1, async {
        let cluster = Cluster::new(TRIO).await;
        let [leader, stuck] = cluster.leader_and_follower();
        stuck.disk.state_speed.send_replace(Speed::Stalled);
        assert!(write_slowly(&leader, SECOND).await);
        sleep(SECOND * 2).await;
        for _ in 0..20 {
            assert!(leader.clone().write().await);
            assert!(leader.raft.successor().is_some_and(|it| it.0 != stuck.id));
        }
    });
}

#[test]
fn applies_that_take_long_on_all_members_move_no_leader() {
    check(1, async {
        let cluster = Cluster::new(TRIO).await;
        let [leader, follower] = cluster.leader_and_follower();
        let term = follower.raft.status().term;
        for time in [1, 3, 20].map(Duration::from_secs) {
            for member in cluster.hosts().filter_map(|id| cluster.member(id)) {
                let time = if member.id == leader.id { time * 2 } else { time };
                member.disk.state_speed.send_replace(Speed::Steady(time));
            }
            assert!(write_slowly(&leader, time * 3).await);
        }
        assert_eq!(follower.raft.status().term, term);
    });
}

/// As with txns that read much, which only the member with the client executes in full.
#[test]
fn applies_that_take_long_only_at_the_leader_soon_stop_moving_it() {
    check(1, async {
        let cluster = Cluster::new(TRIO).await;
        let term = || cluster.statuses()[0].term;
        let first = term();
        for _ in 0..30 {
            let [leader, _] = cluster.leader_and_follower();
            leader.disk.state_speed.send_replace(Speed::Steady(SECOND * 6));
            assert!(write_slowly(&leader, SECOND * 15).await);
            cluster.heal();
            sleep(SECOND * 5).await;
        }
        assert!((1..=3).contains(&(term() - first)), "{} hand-overs", term() - first);
    });
}

#[test]
fn a_leader_whose_log_hangs_hands_over_although_it_reaches_only_one_follower() {
    check(1, async {
        let cluster = Cluster::new(TRIO).await;
        let [leader, follower] = cluster.leader_and_follower();
        let link = [leader.id, follower.id];
        cluster.cut(|from, to| link.contains(&from) && link.contains(&to));
        leader.disk.log_speed.send_replace(Speed::Stalled);
        cluster.assert_writable().await;
    });
}

#[test]
fn spikes_of_latency_keep_no_lease_alive() {
    check(1, async {
        let cluster = Cluster::new(TRIO).await;
        for rise in [SECOND * 2, SECOND / 1000] {
            cluster.assert_lease_ends_during_spikes(SECOND * 8 / 5, rise).await;
        }
    });
}
