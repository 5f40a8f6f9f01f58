//! Fixed sequences of lost data and of operators' acts.

use std::collections::BTreeSet;
use std::time::Duration;

use etcd_membership::{Change, Member, MemberId};
use tokio::time::{sleep, timeout};

use crate::cluster::{Cluster, Config, Flags, Machine, eventually};
use crate::disk::{Crash, Speed};
use crate::network::url;
use crate::scenarios::{PAIR, check};

const TRIO: Config = Config { members: 3, ..PAIR };
const FIVE: Config = Config { members: 5, ..PAIR };

fn followers<const N: usize>(cluster: &Cluster) -> [u64; N] {
    let followers = Vec::from_iter(&cluster.ids() - &[cluster.leader()].into());
    followers.try_into().expect("so many followers")
}

/// Three members that have grown from one, and still have their whole log.
async fn grown() -> Cluster {
    let cluster = Cluster::new(Config { members: 1, snapshot_entries: 1000, ..PAIR }).await;
    cluster.member(1).expect("it runs").fill_a_message().await;
    cluster.grow_to(3).await;
    cluster
}

#[test]
fn the_first_member_rejoins_whatever_its_flags() {
    check(2, async {
        let cluster = grown().await;
        for flags in [Flags::Existing, Flags::Original] {
            cluster.wipe_and_start(1, flags).await;
            cluster.recover().await;
        }
        cluster.found_again_in_isolation().await;
        cluster.recover().await;
    });
}

#[test]
fn two_members_that_await_their_snapshots_elect_no_member_that_is_behind() {
    check(1, async {
        let cluster = Cluster::new(FIVE).await;
        let (leader, [behind, first, second, intact]) = (cluster.leader(), followers(&cluster));
        cluster.crash([behind], Crash::Kill).await;
        for _ in 0..25 {
            assert!(cluster.member(leader).expect("it runs").write().await);
        }
        for id in [first, second] {
            cluster.wipe_and_start(id, Flags::Existing).await;
            cluster.member(id).expect("it runs").disk.state_speed.send_replace(Speed::Stalled);
            sleep(Duration::from_secs(1)).await;
        }
        cluster.cut(|from, to| [leader, intact].contains(&from) != [leader, intact].contains(&to));
        cluster.start(behind).await;
        sleep(Duration::from_secs(5)).await;
        assert_eq!(cluster.leader(), leader, "no other member was elected");
        cluster.recover().await;
    });
}

#[test]
fn a_leader_that_reaches_one_follower_of_four_makes_way() {
    check(2, async {
        let cluster = Cluster::new(FIVE).await;
        let (leader, [dead, reached, ..]) = (cluster.leader(), followers::<4>(&cluster));
        cluster.crash([dead], Crash::Kill).await;
        cluster.cut(|from, to| [from, to].contains(&leader) && ![from, to].contains(&reached));
        cluster.assert_writable().await;
    });
}

#[test]
fn leadership_moves_to_the_only_member_that_reaches_all_and_stays_there() {
    check(2, async {
        let cluster = Cluster::new(TRIO).await;
        let first = cluster.leader();
        let [bridge, far] = followers(&cluster);
        cluster.cut(|from, to| ![from, to].contains(&bridge));
        eventually("a hand-over", || cluster.leader() == bridge).await;
        // Now nobody can dial the leader either.
        cluster.network.change(|faults| faults.firewalled.insert(bridge));
        cluster.network.reset(bridge, 1.0);
        for id in [first, far] {
            cluster.assert_serves(id).await;
        }
        sleep(Duration::from_secs(20)).await;
        assert_eq!(cluster.leader(), bridge);
    });
}

#[test]
fn a_leader_stays_while_a_follower_is_dead() {
    check(2, async {
        for is_framed in [true, false] {
            let cluster = Cluster::new(Config { is_framed, ..TRIO }).await;
            let leader = cluster.member(cluster.leader()).expect("it runs");
            sleep(Duration::from_secs(2)).await;
            let term = leader.raft.status().term;
            cluster.crash([followers::<2>(&cluster)[0]], Crash::PowerCut).await;
            sleep(Duration::from_secs(20)).await;
            cluster.recover().await;
            assert_eq!(leader.raft.status().term, term);
            drop(leader);
            cluster.crash(cluster.ids(), Crash::Kill).await;
            cluster.ids().into_iter().for_each(|id| cluster.wipe(id));
        }
    });
}

#[test]
fn a_forced_member_goes_on_and_the_others_stop() {
    check(2, async {
        let cluster = Cluster::new(TRIO).await;
        cluster.force(followers::<2>(&cluster)[0], &BTreeSet::new()).await;
        cluster.force(cluster.leader(), &cluster.ids()).await;
    });
}

#[test]
fn restored_members_and_old_ones_do_not_mix() {
    check(1, async {
        let cluster = Cluster::new(TRIO).await;
        for restored in 1..=3 {
            cluster.restore(&(1..=restored).collect()).await;
            cluster.recover().await;
        }
    });
}

#[test]
fn self_repair_does_not_cost_the_quorum() {
    check(2, async {
        let cluster = Cluster::new(TRIO).await;
        // The leader steps down during the longer outage.
        for outage in [0, 5].map(Duration::from_secs) {
            cluster.roll_back(&followers::<2>(&cluster).into(), outage).await;
            cluster.recover().await;
        }
        cluster.start_unmounted(followers::<2>(&cluster)[0]).await;
    });
}

#[test]
fn either_member_of_a_pair_rejoins() {
    check(1, async {
        let cluster = Cluster::new(PAIR).await;
        for id in [3 - cluster.leader(), cluster.leader()] {
            cluster.wipe_and_start(id, Flags::Existing).await;
            cluster.recover().await;
        }
    });
}

#[test]
fn a_cluster_stops_if_a_quorum_is_wiped() {
    check(1, async {
        let cluster = Cluster::new(TRIO).await;
        let (leader, [behind, other]) = (cluster.leader(), followers(&cluster));
        cluster.crash([behind], Crash::Kill).await;
        cluster.assert_writable().await;
        cluster.crash([leader, other], Crash::Kill).await;
        for id in [leader, other] {
            cluster.wipe_and_start(id, Flags::Existing).await;
        }
        cluster.start(behind).await;
        assert!(!cluster.member(behind).expect("it runs").write().await);
        cluster.force(behind, &BTreeSet::new()).await;
    });
}

#[test]
fn a_leader_that_has_seen_its_followers_end_takes_them_back() {
    check(3, async {
        for config in [TRIO, Config { pre_vote: false, ..FIVE }] {
            let cluster = Cluster::new(config).await;
            let followers = &cluster.ids() - &[cluster.leader()].into();
            let lost = Vec::from_iter(followers.into_iter().take(config.members as usize / 2 + 1));
            cluster.crash(lost.clone(), Crash::Kill).await;
            sleep(Duration::from_millis(rand::random_range(0..4000))).await;
            for id in lost {
                cluster.wipe_and_start(id, Flags::Existing).await;
            }
            cluster.recover().await;
            cluster.crash(cluster.ids(), Crash::Kill).await;
            cluster.ids().into_iter().for_each(|id| cluster.wipe(id));
        }
    });
}

#[test]
fn a_leader_that_was_cut_off_takes_no_wiped_quorum_back() {
    check(2, async {
        let cluster = Cluster::new(TRIO).await;
        let (leader, lost) = (cluster.leader(), followers::<2>(&cluster));
        cluster.cut(|from, to| from == leader || to == leader);
        cluster.assert_writable().await;
        cluster.crash(lost, Crash::Kill).await;
        cluster.heal();
        for id in lost {
            cluster.wipe_and_start(id, Flags::Existing).await;
        }
        sleep(Duration::from_secs(30)).await;
        assert!(lost.iter().all(|id| cluster.member(*id).expect("it runs").raft.is_rejoining()));
    });
}

/// Adds a third voter to a pair, and does not start it.
async fn add_third(cluster: &Cluster) -> u64 {
    let id = cluster.new_id();
    cluster.change(Change::Add(Member::unstarted(MemberId(id), vec![url(id)]))).await;
    id
}

/// The second member is down from before the third one's first start until after the loss of its disk.
#[test]
fn a_wiped_late_member_and_one_that_has_never_seen_it_lose_no_write() {
    check(2, async {
        for machine in [Machine::Full, Machine::Plain] {
            let cluster = Cluster::new(Config { machine, ..PAIR }).await;
            let first = cluster.leader();
            let [second] = followers(&cluster);
            let third = add_third(&cluster).await;
            sleep(Duration::from_secs(1)).await;
            cluster.crash([second], Crash::Kill).await;
            cluster.start(third).await;
            cluster.load(Duration::from_secs(5)).await;
            cluster.crash([first], Crash::Kill).await;
            cluster.wipe_and_start(third, Flags::Original).await;
            cluster.start(second).await;
            assert!(!cluster.member(second).expect("it runs").write().await);
            cluster.recover().await;
            cluster.crash(cluster.ids(), Crash::Kill).await;
            cluster.ids().into_iter().for_each(|id| cluster.wipe(id));
        }
    });
}

#[test]
fn a_new_voter_stands_in_for_one_that_fails_after_it_has_joined() {
    check(1, async {
        let cluster = Cluster::new(PAIR).await;
        let [second] = followers(&cluster);
        let third = add_third(&cluster).await;
        cluster.start(third).await;
        let newcomer = cluster.member(third).expect("it runs");
        eventually("the first entry", || newcomer.raft.status().committed > 0).await;
        drop(newcomer);
        cluster.crash([second], Crash::Kill).await;
        cluster.assert_writable().await;
        cluster.recover().await;
        cluster.promote_and_fail().await;
    });
}

#[test]
fn a_member_joins_through_a_follower_if_nobody_can_dial_the_leader() {
    check(2, async {
        let cluster = Cluster::new(TRIO).await;
        let leader = cluster.leader();
        cluster.network.change(|faults| faults.firewalled.insert(leader));
        cluster.network.reset(leader, 1.0);
        cluster.add(false).await;
        assert_eq!(cluster.leader(), leader);
    });
}

#[test]
fn a_dead_member_of_three_is_replaced_in_either_order() {
    check(1, async {
        let cluster = Cluster::new(TRIO).await;
        for removes_first in [true, false] {
            let [dead, _] = followers(&cluster);
            cluster.crash([dead], Crash::PowerCut).await;
            if removes_first {
                cluster.change(Change::Remove(MemberId(dead))).await;
            }
            cluster.add(false).await;
            if !removes_first {
                cluster.change(Change::Remove(MemberId(dead))).await;
            }
            assert_eq!(cluster.voters().len(), 3);
        }
    });
}

#[test]
fn empty_members_join_one_that_has_had_no_leader() {
    check(2, async {
        let cluster = Cluster::new(TRIO).await;
        cluster.restore_first_and_wipe_the_others().await;
        cluster.recover().await;
    });
}

#[test]
fn a_distant_member_gets_its_vote_beside_steady_writes() {
    check(1, async {
        let cluster = Cluster::new(Config { members: 1, snapshot_entries: 1000, ..PAIR }).await;
        cluster.network.change(|faults| faults.delays.insert(2, Duration::from_millis(160)));
        cluster.member(1).expect("it runs").spawn(|leader| async move {
            while leader.clone().write().await {
                sleep(Duration::from_millis(10)).await;
            }
        });
        timeout(Duration::from_secs(6), cluster.add(false)).await.expect("the vote in time");
    });
}
