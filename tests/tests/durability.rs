//! Acknowledged writes survive crashes, network partitions and power failures on every member.

use etcd_proto::etcdserverpb::CompactionRequest;
use etcd_tests::history::Record;
use etcd_tests::process::server_is_ours;
use etcd_tests::wait::eventually;
use etcd_tests::{Client, Cluster, ClusterConfig, History, Member, Signal, VolatileDisk, random};
use rand::RngExt;
use std::time::Duration;

/// Puts that must succeed after each round before the next begins.
const PROGRESS: usize = 20;

const PREFIX: &str = "durable/";

#[test]
fn a_member_partitioned_beyond_log_retention_catches_up_by_snapshot() {
    let config = ClusterConfig::namespaces().default_timeouts().flag("--snapshot-count=100");
    let cluster = Cluster::start(&config.flag("--snapshot-catchup-entries=20"));
    let network = cluster.network.as_ref().expect("the members have namespaces");
    let leader = cluster.leader();
    let partitioned = (leader + 1) % 3;
    network.partition(partitioned);
    let urls = [leader, (leader + 2) % 3].map(|at| cluster.members[at].client_url.clone());
    // Use one writer, because concurrent puts may share a log entry.
    let history = History::start(&urls, 1, PREFIX);
    if server_is_ours() {
        // The leader retains in-flight entries until it drops the connection to the member.
        let leader = cluster.members[leader].process();
        leader.wait_for_line("no answer for ");
    }
    history.wait_for_more(500);
    assert!(
        cluster.members[partitioned].process().find_line("applied snapshot", NO_WAIT).is_none()
    );
    network.heal(partitioned);
    cluster.members[partitioned].process().wait_for_line("applied snapshot");
    history.wait_for_more(PROGRESS);
    check(&cluster, &history.finish());
}

#[test]
fn a_member_a_few_entries_behind_catches_up_from_the_log_though_the_others_were_restarted() {
    let mut cluster = Cluster::start(&loopback(3));
    let history = History::start(&cluster.client_urls(), 1, PREFIX);
    history.wait_for_more(PROGRESS);
    let lagging = (cluster.leader() + 1) % 3;
    cluster.members[lagging].stop(Signal::KILL);
    history.wait_for_more(PROGRESS);
    let others = [(lagging + 1) % 3, (lagging + 2) % 3];
    kill(&mut cluster, &others, Signal::KILL);
    for at in others {
        cluster.members[at].start();
    }
    for at in others {
        cluster.members[at].wait_until_ready();
    }
    cluster.start_all();
    history.wait_for_more(PROGRESS);
    check(&cluster, &history.finish());
    let snapshot_line = cluster.members[lagging].process().find_line("applied snapshot", NO_WAIT);
    assert_eq!(snapshot_line, None, "it was sent a snapshot instead of a few entries");
}

#[test]
fn an_installed_snapshot_survives_a_kill() {
    let config = loopback(3).flag("--snapshot-count=100");
    let mut cluster = Cluster::start(&config.flag("--snapshot-catchup-entries=20"));
    let lagging = (cluster.leader() + 1) % 3;
    cluster.members[lagging].stop(Signal::KILL);
    let history = History::start(&cluster.client_urls(), 1, PREFIX);
    history.wait_for_more(500);
    cluster.members[lagging].start();
    cluster.members[lagging].process().wait_for_line("applied snapshot");
    kill(&mut cluster, &[lagging], Signal::KILL);
    cluster.start_all();
    history.wait_for_more(PROGRESS);
    kill(&mut cluster, &[0, 1, 2], Signal::KILL);
    cluster.start_all();
    check(&cluster, &history.finish());
}

#[test]
fn acknowledged_puts_survive_power_failures_of_a_single_member() {
    cut_power_repeatedly(1);
}

#[test]
fn acknowledged_puts_survive_power_failures_of_one_or_all_of_three_members() {
    cut_power_repeatedly(3);
}

/// The member is down for longer than the log is retained. After its restart it loses power again
/// at a random time: before, during or after the snapshot installation.
#[test]
fn acknowledged_puts_survive_power_failures_during_snapshot_catch_up() {
    let mut random = random::rng();
    let config = loopback(3).flag("--snapshot-count=100");
    let (mut cluster, disks) = with_volatile_disks(&config.flag("--snapshot-catchup-entries=20"));
    let history = History::start(&cluster.client_urls(), 4, PREFIX);
    let mut snapshots = 0;
    for _ in 0..random::rounds(random::usual_or_full(5, 16)) {
        let lagging = (cluster.leader() + 1) % 3;
        lose_power(&mut cluster, &disks, &[lagging]);
        history.wait_for_more(300);
        cluster.members[lagging].start();
        // One cut must follow a snapshot, however fast the puts are. The others come at random.
        if snapshots == 0 {
            cluster.members[lagging].wait_until_ready();
        } else {
            history.wait_for_more(random.random_range(1..400));
        }
        let process = cluster.members[lagging].process();
        snapshots += usize::from(process.find_line("applied snapshot", NO_WAIT).is_some());
        lose_power(&mut cluster, &disks, &[lagging]);
        cluster.start_all();
    }
    assert!(snapshots > 0, "no member caught up by snapshot");
    history.wait_for_more(PROGRESS);
    check(&cluster, &history.finish());
}

fn loopback(size: usize) -> ClusterConfig {
    ClusterConfig::loopback(size)
}

/// Starts a cluster in which each member has its own volatile disk.
fn with_volatile_disks(config: &ClusterConfig) -> (Cluster, Vec<VolatileDisk>) {
    let mut cluster = Cluster::prepare(config);
    let home = cluster.home.path().to_owned();
    let disks =
        cluster.members.iter_mut().map(|member| VolatileDisk::under(member, &home)).collect();
    cluster.start_all();
    (cluster, disks)
}

/// Kills the victims, and discards what they have not synced.
fn lose_power(cluster: &mut Cluster, disks: &[VolatileDisk], victims: &[usize]) {
    kill(cluster, victims, Signal::KILL);
    victims.iter().for_each(|&at| disks[at].cut_power());
    victims.iter().for_each(|&at| disks[at].restore_power());
}

/// Each cut loses the unsynced writes. The members snapshot very often, and compaction removes much
/// of what they write.
fn cut_power_repeatedly(size: usize) {
    let mut random = random::rng();
    let (mut cluster, disks) = with_volatile_disks(&loopback(size).flag("--snapshot-count=60"));
    let history = History::start(&cluster.client_urls(), 4, PREFIX);
    for round in 0..random::rounds(random::usual_or_full(4, 15)) {
        history.wait_for_more(PROGRESS);
        overwrite(&cluster.members[random.random_range(0..size)], random.random_range(10..400));
        let victims: Vec<usize> = match round % 3 {
            0 => (0..size).collect(),
            _ => vec![random.random_range(0..size)],
        };
        lose_power(&mut cluster, &disks, &victims);
        cluster.start_all();
    }
    history.wait_for_more(PROGRESS);
    check(&cluster, &history.finish());
}

/// Overwrites a few large values repeatedly and compacts their old revisions. Errors are ignored,
/// because a member may briefly have no leader.
fn overwrite(member: &Member, times: usize) {
    // Their puts share syncs.
    const WRITERS: usize = 5;
    let value = "x".repeat(32 << 10);
    let write = &|first: usize| {
        let client = member.client();
        for time in (first..times).step_by(WRITERS) {
            let put = client.put(&format!("overwritten/{}", time % 10), &value);
            if time % 50 == 49
                && let Ok(revision) = put
            {
                let _ = client.compact(CompactionRequest { revision, physical: false });
            }
        }
    };
    std::thread::scope(|scope| {
        (0..WRITERS).for_each(|first| drop(scope.spawn(move || write(first))))
    });
}

/// Searches only the lines that are already logged.
const NO_WAIT: Duration = Duration::ZERO;

/// Signals all victims first, then waits for each to exit.
fn kill(cluster: &mut Cluster, victims: &[usize], signal: Signal) {
    for &at in victims {
        cluster.members[at].process().signal(signal);
    }
    for &at in victims {
        let mut process = cluster.members[at].take_process();
        process.wait_for_exit();
    }
}

/// Checks each member's local data against the record, and compares the members' KV hashes.
fn check(cluster: &Cluster, record: &Record) {
    assert!(record.acknowledged > 0);
    let revision = cluster.wait_for_same_revision();
    let clients: Vec<Client> = cluster.members.iter().map(Member::client).collect();
    let mut hashes = Vec::new();
    for (member, client) in cluster.members.iter().zip(&clients) {
        let stored = client.get_prefix(PREFIX).expect("a serializable read needs no quorum");
        record.check(&member.name, &stored);
        let hash = eventually("a hash", || client.hash_kv(revision).ok());
        hashes.push((hash.hash, hash.compact_revision));
    }
    assert!(hashes.iter().all(|hash| *hash == hashes[0]), "the members differ: {hashes:?}");
}
