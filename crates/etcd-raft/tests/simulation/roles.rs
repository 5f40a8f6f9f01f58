//! Automatic promotions, replacements, leader priorities and read replicas.

use std::time::Duration;

use etcd_membership::{Change, MemberId};
use etcd_raft::DiskSpace;
use tokio::time::{Instant, sleep};

use crate::cluster::{Cluster, Config, eventually};
use crate::disk::{Crash, Speed};
use crate::member::{Member, deadline};
use crate::network::url;
use crate::scenarios::{PAIR, check};

const TRIO: Config = Config { members: 3, snapshot_entries: 5000, ..PAIR };
const SECOND: Duration = Duration::from_secs(1);

fn member(cluster: &Cluster, id: u64) -> Member {
    cluster.member(id).expect("it runs")
}

fn leader(cluster: &Cluster) -> Member {
    member(cluster, cluster.leader())
}

/// The two of the first three members that do not lead.
fn followers(cluster: &Cluster) -> [u64; 2] {
    [0, 1].map(|step| (cluster.leader() + step) % 3 + 1)
}

fn learner(id: u64) -> etcd_membership::Member {
    let voter = etcd_membership::Member::unstarted(MemberId(id), vec![url(id)]);
    etcd_membership::Member { is_learner: true, ..voter }
}

async fn add_replica(cluster: &Cluster) -> u64 {
    let id = cluster.new_id();
    let add = Change::Add(learner(id));
    leader(cluster).raft.change_members(add, deadline()).await.expect("a learner");
    cluster.start(id).await;
    cluster.assert_serves(id).await;
    id
}

/// Writes twice a second through a member. Returns the total time of the writes, which must all succeed.
async fn write_for(cluster: &Cluster, id: u64, seconds: u32) -> Duration {
    let mut total = Duration::ZERO;
    for _ in 0..seconds * 2 {
        let start = Instant::now();
        assert!(member(cluster, id).write().await);
        total += start.elapsed();
        sleep(SECOND / 2).await;
    }
    total
}

#[test]
fn only_a_marked_learner_that_keeps_up_is_promoted_and_the_mark_outlives_its_leader() {
    check(1, async {
        let cluster = Cluster::new(Config { snapshot_entries: 10, ..TRIO }).await;
        let (replica, new) = (add_replica(&cluster).await, cluster.new_id());
        let (first, [via, _]) = (cluster.leader(), followers(&cluster));
        let raft = member(&cluster, via).raft;
        raft.add_auto_promoted(learner(new), deadline()).await.expect("a learner");
        let update = Change::UpdatePeerUrls(MemberId(new), vec![url(new)]);
        raft.change_members(update, deadline()).await.expect("new URLs");
        drop(raft);
        for _ in 0..3 {
            cluster.crash([new], Crash::Kill).await;
            cluster.start(new).await;
            write_for(&cluster, via, 3).await;
        }
        assert_eq!(cluster.voters().len(), 3, "it flaps");
        member(&cluster, new).disk.log_speed.send_replace(Speed::Stalled);
        write_for(&cluster, via, 8).await;
        assert_eq!(cluster.voters().len(), 3, "its disk hangs");
        cluster.crash(cluster.hosts(), Crash::PowerCut).await;
        for id in cluster.hosts().filter(|id| *id != first) {
            cluster.start(id).await;
        }
        eventually("the promotion", || cluster.voters().contains(&new)).await;
        write_for(&cluster, via, 3).await;
        assert!(!cluster.voters().contains(&replica));
    });
}

#[test]
fn each_step_of_replacing_a_live_member_tolerates_the_loss_of_the_leader() {
    check(2, async {
        let cluster = Cluster::new(TRIO).await;
        let (old, new) = (MemberId(cluster.leader()), cluster.new_id());
        for change in
            [Change::Add(learner(new)), Change::Promote(MemberId(new)), Change::Remove(old)]
        {
            leader(&cluster).raft.change_members(change, deadline()).await.expect("a change");
            cluster.recover().await;
            cluster.crash([cluster.leader()], Crash::PowerCut).await;
            cluster.assert_writable().await;
            cluster.recover().await;
        }
        assert_eq!(cluster.voters(), cluster.hosts().filter(|id| *id != old.0).collect());
    });
}

#[test]
fn leadership_moves_to_the_healthy_voter_of_the_highest_priority() {
    check(2, async {
        let cluster = Cluster::new(TRIO).await;
        let (first, [high, highest]) = (cluster.leader(), followers(&cluster));
        for (id, priority) in [(high, 2), (highest, 3), (add_replica(&cluster).await, 4)] {
            member(&cluster, id).raft.set_leader_priority(priority);
        }
        member(&cluster, highest).raft.set_disk_space(DiskSpace::Low);
        write_for(&cluster, first, 25).await;
        assert_eq!(cluster.leader(), high);
        member(&cluster, highest).raft.set_disk_space(DiskSpace::Enough);
        write_for(&cluster, first, 8).await;
        assert_eq!(cluster.leader(), high, "the other one is not stable yet");
        write_for(&cluster, first, 4).await;
        assert_eq!(cluster.leader(), highest);
    });
}

#[test]
fn a_member_of_priority_zero_wins_with_the_longest_log_and_hands_over() {
    check(3, async {
        let cluster = Cluster::new(TRIO).await;
        let (first, [tie_breaker, other]) = (cluster.leader(), followers(&cluster));
        member(&cluster, tie_breaker).raft.set_leader_priority(0);
        cluster.crash([other], Crash::Kill).await;
        write_for(&cluster, first, 1).await;
        cluster.crash([first], Crash::PowerCut).await;
        cluster.start(other).await;
        eventually("the only possible leader", || cluster.leader() == tie_breaker).await;
        write_for(&cluster, other, 3).await;
        assert_eq!(cluster.leader(), other);
    });
}

/// No write through another member fails. While it never stays up for ten election timeouts it costs no election
/// either, and otherwise only until the back-off exceeds its uptime.
#[test]
fn a_flapping_member_of_high_priority_costs_no_write() {
    check(1, async {
        let cluster = Cluster::new(TRIO).await;
        let [flapping, via] = followers(&cluster);
        for (priority, uptime, expected) in [(1, 15, 0), (9, 8, 0), (9, 15, 1), (9, 15, 0)] {
            let (mut tenures, mut waited) = (0, Duration::ZERO);
            for _ in 0..3 {
                cluster.crash([flapping], Crash::PowerCut).await;
                waited += write_for(&cluster, via, 1).await;
                cluster.start(flapping).await;
                member(&cluster, flapping).raft.set_leader_priority(priority);
                waited += write_for(&cluster, via, uptime).await;
                tenures += u32::from(cluster.leader() == flapping);
            }
            assert_eq!(tenures, expected, "priority {priority}, up for {uptime} s");
            assert!(waited < SECOND * 3 * (1 + tenures), "{waited:?}");
        }
    });
}

#[test]
fn ten_replicas_delay_no_commit_even_if_they_are_slow_or_dead() {
    check(1, async {
        let cluster = Cluster::new(TRIO).await;
        let first = cluster.leader();
        let alone = write_for(&cluster, first, 10).await;
        for _ in 0..10 {
            add_replica(&cluster).await;
        }
        let healthy = write_for(&cluster, first, 10).await;
        cluster.crash(4..=10, Crash::PowerCut).await;
        member(&cluster, 11).disk.log_speed.send_replace(Speed::Stalled);
        cluster.network.change(|faults| faults.delays.insert(12, SECOND / 2));
        let unhealthy = write_for(&cluster, first, 10).await;
        // The simulated latencies are random.
        assert!(healthy.max(unhealthy) < alone * 3 / 2, "{alone:?}, {healthy:?}, {unhealthy:?}");
        assert!(member(&cluster, 13).write().await && member(&cluster, 13).read().await);
        assert_eq!(cluster.leader(), first);
    });
}

#[test]
fn replicas_that_are_cut_off_with_the_leader_serve_no_read() {
    check(1, async {
        let cluster = Cluster::new(TRIO).await;
        let side = [add_replica(&cluster).await, add_replica(&cluster).await, cluster.leader()];
        cluster.cut(|from, to| side.contains(&from) != side.contains(&to));
        assert!(!member(&cluster, side[0]).read().await);
        cluster.assert_writable().await;
        cluster.recover().await;
    });
}

#[test]
fn a_leader_that_steps_down_just_after_its_election_waits_for_its_successor() {
    check(1, async {
        let cluster = Cluster::new(Config { latency: SECOND / 50, ..TRIO }).await;
        // After a restart no member has heard an earlier leader.
        cluster.crash(cluster.hosts(), Crash::Kill).await;
        let [first, second] = [1, 2];
        tokio::join!(cluster.start(first), cluster.start(second));
        let leads = |id| member(&cluster, id).raft.leader() == Some(MemberId(id));
        eventually("a leader", || leads(first) || leads(second)).await;
        let (old, new) = if leads(first) { (first, second) } else { (second, first) };
        let raft = member(&cluster, old).raft;
        let successor = async {
            eventually("the election", || raft.leader().is_none()).await;
            raft.leader_after_election().await
        };
        let (stepped, successor) =
            tokio::join!(raft.step_down(MemberId(new), deadline()), successor);
        stepped.expect("it steps down");
        assert_eq!(successor, Some(MemberId(new)));
    });
}
