//! Fixed sequences of faults. Unlike the run of a seed, they stay the same when the code changes.

use std::time::Duration;

use etcd_membership::{Change, Member, MemberId};
use etcd_raft::TransferError;
use tokio::time::{sleep, timeout};

use crate::cluster::{Cluster, Config, Machine, eventually};
use crate::disk::{Crash, Speed, Syncs};
use crate::member::{self, deadline};
use crate::network::url;
use crate::process::Simulator;

pub(crate) const PAIR: Config = Config {
    members: 2,
    latency: Duration::from_millis(5),
    snapshot_entries: 10,
    pre_vote: true,
    is_framed: true,
    syncs: Syncs::Honest,
    machine: Machine::Full,
};

/// Runs the scenario of the calling test with this many seeds.
pub(crate) fn check(seeds: u64, scenario: impl Future<Output = ()>) {
    let simulator = Simulator::new(scenario);
    for seed in 1..=seeds {
        simulator.run(seed).assert_passed();
    }
}

#[test]
fn without_pre_votes_a_shorter_log_does_not_block_the_election() {
    check(8, async {
        let cluster = Cluster::new(Config { pre_vote: false, ..PAIR }).await;
        let (leader, follower) = (cluster.leader(), 3 - cluster.leader());
        cluster.crash([follower], Crash::Kill).await;
        let write = cluster.member(leader).expect("it runs").write();
        timeout(Duration::from_millis(50), write).await.expect_err("there is no quorum");
        cluster.crash([leader], Crash::Kill).await;
        // The member with the shorter log gets the higher term.
        cluster.start(follower).await;
        sleep(Duration::from_secs(4)).await;
        timeout(Duration::from_secs(8), cluster.recover()).await.expect("a leader in time");
    });
}

#[test]
fn a_leader_that_crashes_during_its_own_removal_completes_it() {
    check(2, async {
        // The only voter has no successor, so it appends its removal itself.
        let cluster = Cluster::new(Config { members: 1, ..PAIR }).await;
        let leader = cluster.member(1).expect("it runs");
        let add = Change::Add(Member::unstarted(MemberId(2), vec![url(2)]));
        leader.raft.change_members(add, deadline()).await.expect("a new member");
        leader.spawn(|leader| async move {
            leader.raft.change_members(Change::Remove(MemberId(1)), deadline()).await
        });
        cluster.start(2).await;
        let appended = async {
            while leader.raft.voters() != [MemberId(2)] {
                sleep(Duration::from_millis(1)).await;
            }
        };
        timeout(Duration::from_secs(3), appended).await.expect("the leader appends its removal");
        drop(leader);
        let voters = cluster.member(2).expect("it runs").raft.voters();
        assert_eq!(voters.len(), 2, "the other member lacks the removal");
        cluster.crash([1, 2], Crash::Kill).await;
        cluster.recover().await;
        assert_eq!(cluster.ids(), [2].into());
    });
}

#[test]
fn a_pair_recovers_if_the_target_of_a_transfer_crashes() {
    check(1, async {
        let cluster = Cluster::new(PAIR).await;
        for delay_ms in (0..120).step_by(10) {
            let target = 3 - cluster.leader();
            cluster.member(cluster.leader()).expect("it runs").spawn(|leader| async move {
                let transfer = leader.raft.transfer_leader(MemberId(target), deadline());
                tokio::join!(transfer, leader.clone().write())
            });
            sleep(Duration::from_millis(delay_ms)).await;
            cluster.crash([target], Crash::PowerCut).await;
            cluster.recover().await;
        }
    });
}

/// Returns whether the old leader leads afterwards.
async fn transfer_to_a_member_that_crashes_after_its_check(
    transfer: impl AsyncFnOnce(&member::Member, MemberId) -> Result<(), TransferError>,
) -> bool {
    let cluster = Cluster::new(Config { members: 3, ..PAIR }).await;
    let leader = cluster.member(cluster.leader()).expect("it runs");
    let target = leader.id % 3 + 1;
    sleep(Duration::from_secs(1)).await;
    // The target passes the check, but cannot save its own vote.
    cluster.member(target).expect("it runs").disk.log_speed.send_replace(Speed::Stalled);
    let transfer = transfer(&leader, MemberId(target));
    let crash = async {
        // The check may have to wait for the next heartbeat.
        sleep(Duration::from_millis(200)).await;
        cluster.crash([target], Crash::PowerCut).await;
        // The transfer times out, and an election follows at once. The followers' timers would take twice as long.
        timeout(Duration::from_millis(1100), leader.clone().write()).await
    };
    let term = leader.raft.status().term;
    let results = tokio::join!(transfer, crash);
    assert!(leader.raft.status().term > term, "the transfer has begun");
    assert!(matches!(results, (Err(TransferError::TimedOut), Ok(true))), "{results:?}");
    cluster.leader() == leader.id
}

#[test]
fn the_leader_goes_on_after_a_failed_transfer() {
    let transfer = async |leader: &member::Member, target| {
        leader.raft.transfer_leader(target, deadline()).await
    };
    check(3, async { assert!(transfer_to_a_member_that_crashes_after_its_check(transfer).await) });
}

#[test]
fn another_member_leads_after_a_failed_step_down() {
    let transfer =
        async |leader: &member::Member, target| leader.raft.step_down(target, deadline()).await;
    check(3, async { assert!(!transfer_to_a_member_that_crashes_after_its_check(transfer).await) });
}

#[test]
fn a_leader_that_steps_down_during_a_failing_transfer_does_not_campaign() {
    let transfer = async |leader: &member::Member, target| {
        let step_down = async {
            sleep(Duration::from_millis(300)).await;
            leader.raft.step_down(target, deadline()).await
        };
        tokio::join!(leader.raft.transfer_leader(target, deadline()), step_down).0
    };
    check(3, async { assert!(!transfer_to_a_member_that_crashes_after_its_check(transfer).await) });
}

#[test]
fn the_first_write_after_a_snapshot_gets_its_reply() {
    check(1, async {
        let cluster = Cluster::new(Config { members: 3, ..PAIR }).await;
        let id = cluster.leader() % 3 + 1;
        cluster.crash([id], Crash::Kill).await;
        for _ in 0..25 {
            assert!(cluster.member(cluster.leader()).expect("it runs").write().await);
        }
        cluster.start(id).await;
        let follower = cluster.member(id).expect("it runs");
        let committed = cluster.checker().lock().committed();
        follower.raft.applied(committed, deadline()).await.expect("a snapshot");
        // This command is not brief, so the leader responds before the follower has applied it.
        follower.disk.state_speed.send_replace(Speed::Stalled);
        follower.checker.lock().issued.insert(800);
        let write = follower.raft.propose(800_u64.to_be_bytes().to_vec().into(), deadline());
        let heal = async {
            sleep(Duration::from_secs(1)).await;
            cluster.heal();
        };
        assert_eq!(tokio::join!(write, heal).0, Ok(800));
    });
}

#[test]
fn writes_in_flight_outlast_the_crash_of_their_leader() {
    check(1, async {
        let cluster = Cluster::new(Config { members: 3, ..PAIR }).await;
        // The crash comes before the leader has them, after it has committed them, and in between.
        for delay_ms in (0..=24).step_by(4) {
            let leader = cluster.leader();
            let [one, other] = [1, 2].map(|step| (leader + step - 1) % 3 + 1);
            let write = |id| cluster.member(id).expect("it runs").write();
            assert_eq!(tokio::join!(write(one), write(other)), (true, true));
            let crash = async {
                sleep(Duration::from_millis(delay_ms)).await;
                cluster.crash([leader], Crash::PowerCut).await;
            };
            assert_eq!(tokio::join!(write(one), write(other), crash), (true, true, ()));
            cluster.recover().await;
        }
    });
}

#[test]
fn a_leader_that_restarts_at_once_is_replaced_before_the_election_timeout() {
    check(2, async {
        let cluster = Cluster::new(Config { members: 3, ..PAIR }).await;
        sleep(Duration::from_secs(1)).await;
        let leader = cluster.leader();
        cluster.crash([leader], Crash::Kill).await;
        sleep(Duration::from_millis(50)).await;
        cluster.start(leader).await;
        let write = cluster.member(leader % 3 + 1).expect("it runs").write();
        assert_eq!(timeout(Duration::from_millis(600), write).await, Ok(true));
    });
}

#[test]
fn a_deposed_leader_passes_its_writes_to_the_next() {
    check(2, async {
        let cluster = Cluster::new(Config { members: 3, ..PAIR }).await;
        let leader = cluster.member(cluster.leader()).expect("it runs");
        assert!(leader.clone().write().await);
        cluster.cut(|from, to| from == leader.id || to == leader.id);
        let heal = async {
            eventually("another leader", || cluster.leader() != leader.id).await;
            cluster.heal();
        };
        assert!(tokio::join!(leader.clone().write(), heal).0);
    });
}

#[test]
fn responses_from_before_a_read_do_not_confirm_the_leader() {
    check(2, async {
        let cluster = Cluster::new(Config { members: 3, ..PAIR }).await;
        let leader = cluster.member(cluster.leader()).expect("it runs");
        let followers = &cluster.ids() - &[leader.id].into();
        let pause = || sleep(Duration::from_millis(50));
        pause().await;
        // The followers acknowledge an entry, but their responses are delayed.
        cluster.network.change(|it| it.cut.extend(followers.iter().map(|id| (*id, leader.id))));
        leader.spawn(|leader| leader.write());
        pause().await;
        // From now on they hear nothing, so they could have another leader.
        cluster.network.change(|it| it.cut.extend(followers.iter().map(|id| (leader.id, *id))));
        let cut_at = tokio::time::Instant::now();
        pause().await;
        let deliver = async {
            for id in &followers {
                pause().await;
                cluster.network.change(|it| it.cut.remove(&(*id, leader.id)));
            }
        };
        assert_eq!(tokio::join!(leader.raft.confirm_leader(), deliver).0, None);
        assert!(leader.raft.leader_confirmed() <= Some(cut_at));
    });
}

#[test]
fn a_killed_leader_is_replaced_early_although_its_last_entry_is_synced_after_its_death() {
    check(2, async {
        const STEP: Duration = Duration::from_millis(50);
        let cluster = Cluster::new(Config { members: 3, snapshot_entries: 5000, ..PAIR }).await;
        let old = cluster.leader();
        let others = cluster.hosts().filter(|id| *id != old);
        let followers: Vec<_> = others.filter_map(|id| cluster.member(id)).collect();
        let set_disks = |speed| {
            for follower in &followers {
                follower.disk.log_speed.send_replace(speed);
            }
        };
        sleep(STEP * 10).await;
        set_disks(Speed::Stalled);
        assert!(timeout(STEP, cluster.member(old).expect("it runs").write()).await.is_err());
        cluster.crash([old], Crash::Kill).await;
        sleep(STEP).await;
        set_disks(Speed::Normal);
        let raft = &followers[0].raft;
        let replaced = eventually("a new leader", || raft.leader().is_some_and(|id| id.0 != old));
        timeout(raft.election_timeout() / 2, replaced).await.expect("no election timeout");
    });
}

#[test]
fn the_log_keeps_to_its_share_of_a_small_disk_under_fast_writes() {
    check(2, async {
        let cluster = Cluster::new(Config { members: 1, snapshot_entries: 5000, ..PAIR }).await;
        let member = cluster.member(1).expect("it runs");
        member.raft.set_free_bytes(32 << 20);
        for _ in 0..24 {
            member.clone().fill_a_message().await;
            let log = member.raft.log_stats().expect("an open log");
            // It keeps 4 MiB, and takes as much until the next snapshot. Each entry has 1 MiB.
            assert!(log.last - log.first < 16, "it has entries {} to {}", log.first, log.last);
        }
    });
}
