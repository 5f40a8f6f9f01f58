//! Syncs, round trips and new connections that always take longer than an election timeout.

use std::time::Duration;

use etcd_membership::{Change, Member, MemberId};
use tokio::time::{Instant, sleep, timeout};

use crate::cluster::{Cluster, Config, Flags};
use crate::disk::Crash;
use crate::network::url;
use crate::process::Simulator;
use crate::scenarios::{PAIR, check};
use crate::slow_cluster::Slowness;

const TRIO: Config = Config { members: 3, snapshot_entries: 5000, ..PAIR };
const LIMIT: Duration = Duration::from_secs(120);

fn syncs(disks: usize, milliseconds: u64) -> Slowness {
    Slowness { disks, sync: Duration::from_millis(milliseconds), ..Slowness::default() }
}

fn round_trips(milliseconds: u64) -> Slowness {
    Slowness { round_trip: Duration::from_millis(milliseconds), ..Slowness::default() }
}

fn connections(milliseconds: u64) -> Slowness {
    Slowness { connect_delay: Duration::from_millis(milliseconds), ..Slowness::default() }
}

async fn start(config: Config, slowness: Slowness) -> Cluster {
    let cluster = Cluster::new(config).await;
    cluster.slow_down(slowness);
    cluster
}

/// Asserts that no request fails and no election is held, whether the members are busy or idle.
async fn assert_steady(cluster: &Cluster) {
    let terms = || Vec::from_iter(cluster.statuses().iter().map(|status| status.term));
    let before = terms();
    for pause in [0, 0, 6] {
        sleep(Duration::from_secs(pause)).await;
        assert!(cluster.serves_slowly().await, "{:?}", cluster.statuses());
    }
    assert_eq!(terms(), before);
}

#[test]
fn a_cluster_that_becomes_slow_keeps_its_leader() {
    check(2, async {
        let cluster = Cluster::new(TRIO).await;
        for slowness in [syncs(2, 1200), syncs(3, 5000), round_trips(1100), round_trips(1600)] {
            cluster.slow_down(slowness);
            assert_steady(&cluster).await;
            cluster.recover().await;
        }
    });
}

#[test]
fn slow_disks_elect_a_leader() {
    check(2, async {
        let cluster = Cluster::new(TRIO).await;
        for slowness in [syncs(2, 1200), syncs(3, 1200), syncs(3, 5000)] {
            cluster.slow_down(slowness);
            cluster.crash([cluster.leader()], Crash::Kill).await;
            cluster.assert_serves_slowly().await;
            assert_steady(&cluster).await;
            cluster.recover().await;
        }
    });
}

#[test]
fn a_lone_member_on_a_slow_disk_elects_itself_once() {
    check(1, async {
        let cluster = start(Config { members: 1, ..TRIO }, syncs(1, 1200)).await;
        let before = cluster.statuses()[0].term;
        cluster.restart_all().await;
        cluster.assert_serves_slowly().await;
        assert_eq!(cluster.statuses()[0].term, before + 1);
    });
}

#[test]
fn distant_members_keep_their_new_leader() {
    check(6, async {
        let cluster =
            start(Config { members: 4, is_framed: false, ..TRIO }, round_trips(2550)).await;
        cluster.crash([cluster.leader()], Crash::Kill).await;
        cluster.assert_serves_slowly().await;
        assert_steady(&cluster).await;
    });
}

#[test]
fn distant_members_elect_a_leader() {
    check(2, async {
        let cluster = start(TRIO, round_trips(3000)).await;
        cluster.restart_all().await;
        cluster.assert_serves_slowly().await;
        assert_steady(&cluster).await;
    });
}

#[test]
fn members_connect_although_that_takes_several_election_timeouts() {
    check(2, async {
        let config = Config { is_framed: rand::random(), ..TRIO };
        let cluster = start(config, connections(5000)).await;
        cluster.restart_all().await;
        cluster.assert_serves_slowly().await;
        assert_steady(&cluster).await;
    });
}

#[test]
fn leadership_moves_on_slow_disks_and_links() {
    check(1, async {
        let cluster = Cluster::new(TRIO).await;
        for slowness in [syncs(3, 1500), round_trips(1200)] {
            cluster.slow_down(slowness);
            assert_steady(&cluster).await;
            let leader = cluster.member(cluster.leader()).expect("it runs");
            let target = MemberId(leader.id % 3 + 1);
            assert_eq!(leader.raft.transfer_leader(target, Instant::now() + LIMIT).await, Ok(()));
            cluster.recover().await;
        }
    });
}

#[test]
fn a_new_member_with_a_slow_disk_gets_its_vote_under_load() {
    check(1, async {
        let cluster = Cluster::new(TRIO).await;
        let id = cluster.new_id();
        cluster.change(Change::Add(Member::unstarted(MemberId(id), vec![url(id)]))).await;
        cluster.sync_times.lock().insert(id, Duration::from_secs(2));
        cluster.start(id).await;
        let load = async {
            while !cluster.voters().contains(&id) {
                cluster.load(Duration::from_millis(500)).await;
            }
        };
        timeout(LIMIT, load).await.expect("a vote");
    });
}

#[test]
fn a_member_rejoins_over_slow_links() {
    check(1, async {
        let slowness = Slowness { round_trip: Duration::from_millis(1500), ..connections(2000) };
        let cluster = start(TRIO, slowness).await;
        let id = cluster.leader() % 3 + 1;
        cluster.wipe_and_start(id, Flags::Existing).await;
        let member = cluster.member(id).expect("it runs");
        timeout(LIMIT, member.raft.vote_given()).await.expect("a vote");
        cluster.assert_serves_slowly().await;
    });
}

#[test]
fn a_transfer_to_a_disk_that_has_just_become_slow_reports_its_result() {
    check(4, async {
        let cluster = Cluster::new(TRIO).await;
        let leader = cluster.member(cluster.leader()).expect("it runs");
        let target = MemberId(leader.id % 3 + 1);
        cluster.slow_down(syncs(3, 2000));
        let result = leader.raft.transfer_leader(target, Instant::now() + LIMIT).await;
        let has_moved = leader.raft.leader() == Some(target);
        cluster.assert_serves_slowly().await;
        assert_eq!(result.is_ok(), has_moved || cluster.leader() == target.0, "{result:?}");
    });
}

/// Each election takes two syncs and a round trip, and a candidate's timers run out meanwhile.
///
/// Votes also split by chance, so about one seed in twenty takes more than six elections. Any change of the code
/// changes which seeds these are.
#[test]
fn a_candidate_waits_for_the_vote_of_a_slow_member() {
    let simulator = Simulator::new(async {
        let slowness = Slowness { round_trip: Duration::from_millis(2200), ..syncs(3, 4200) };
        let cluster = start(TRIO, slowness).await;
        let term = cluster.statuses()[0].term;
        cluster.crash([cluster.leader()], Crash::Kill).await;
        cluster.assert_serves_slowly().await;
        let elections = cluster.statuses()[0].term - term;
        tracing::info!(elections);
    });
    let elections = |seed| {
        let trace = simulator.run(seed).assert_passed();
        trace.rsplit_once("elections=")?.1.lines().next()?.parse::<u64>().ok()
    };
    let counts = Vec::from_iter((1..=12).map(|seed| elections(seed).expect("a count")));
    assert!(counts.iter().filter(|count| **count > 6).count() <= 3, "{counts:?}");
}

/// A rival grants a pre-vote long before the third member has synced its vote.
///
/// An election takes 14 s here, and splits by chance until the random wait has outgrown the round trip. So the number
/// of elections has a long tail, and the median tells more than the worst seed.
#[test]
fn rival_candidates_wait_for_the_deciding_vote() {
    let simulator = Simulator::new(async {
        let slowness = Slowness { round_trip: Duration::from_secs(3), ..syncs(3, 4700) };
        let cluster = start(TRIO, slowness).await;
        cluster.restart_all().await;
        cluster.assert_serves_within(Duration::from_secs(180)).await;
    });
    let last_term = |seed| {
        let trace = simulator.run(seed).assert_passed();
        let elected = trace.lines().rfind(|line| line.contains(" elected "))?;
        elected.rsplit_once("term=")?.1.parse::<u64>().ok()
    };
    let mut terms = Vec::from_iter((1..=13).map(|seed| last_term(seed).expect("a leader")));
    terms.sort_unstable();
    assert!(terms[terms.len() / 2] <= 6, "{terms:?}");
}
