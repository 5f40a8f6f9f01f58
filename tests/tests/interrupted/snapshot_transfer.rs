//! Transfers of snapshots are interrupted by broken connections and by kills of either side.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use base64::prelude::{BASE64_STANDARD, Engine as _};
use etcd_proto::etcdserverpb::CompactionRequest;
use etcd_tests::peer_throttle::PeerThrottle;
use etcd_tests::process::server_is_ours;
use etcd_tests::revision_files::has_no_leftovers;
use etcd_tests::wait::eventually;
use etcd_tests::{Cluster, ClusterConfig, Member, Scrape, Signal, random};
use rand::RngExt;

use super::check_equal;

/// Kills of each side, unless `ETCD_TEST_ROUNDS` says otherwise.
const ROUNDS: usize = 2;
const MIB: u64 = 1 << 20;
const APPLIED: &str = "applied snapshot";

struct Scenario {
    cluster: Cluster,
    throttle: PeerThrottle,
}

#[derive(Debug, Clone, Copy)]
enum Victim {
    Sender,
    Receiver,
}

#[test]
fn a_transfer_resumes_blocks_no_put_and_skips_files_that_the_member_has() {
    if !server_is_ours() {
        return;
    }
    let mut scenario = Scenario::start();
    let leader = scenario.cluster.leader();
    let lagging = (leader + 1) % 3;
    scenario.leave_behind(lagging, 12);
    scenario.start_until_stalled(lagging, 5 * MIB);
    let received = eventually("a partial snapshot", || {
        let directories = directories(&scenario.cluster.members[lagging]);
        let partial =
            directories.iter().find(|path| path.to_string_lossy().contains("receiving"))?;
        let files = entries(partial).filter(|path| path.to_string_lossy().contains("revisions"));
        let bytes: u64 = files.filter_map(|file| Some(file.metadata().ok()?.len())).sum();
        (bytes >= 4 * MIB).then_some(bytes)
    });
    scenario.put(leader, "during", "the transfer");
    scenario.throttle.break_stalled();
    scenario.check();
    let (bytes, reused) = scenario.sent(leader, 0);
    assert!(reused >= received && bytes > 0, "{reused} of {received} reused, {bytes} sent");

    let earlier_lines = scenario.cluster.members[leader].process().lines().len();
    scenario.leave_behind(lagging, 0);
    scenario.check();
    let (bytes, reused) = scenario.sent(leader, earlier_lines);
    assert!(bytes < MIB && reused > 8 * MIB, "{reused} reused, {bytes} sent");
}

#[test]
fn kills_of_the_sender_leave_equal_members_and_no_files() {
    check_kills(Victim::Sender);
}

#[test]
fn kills_of_the_receiver_leave_equal_members_and_no_files() {
    check_kills(Victim::Receiver);
}

/// Kills alternately at a random byte of the transfer, and at a random time from the checkpoint to the install.
fn check_kills(victim: Victim) {
    if !server_is_ours() {
        return;
    }
    let (mut scenario, mut random) = (Scenario::start(), random::rng());
    let mut usual_time = Duration::ZERO;
    // The first round kills nobody. It measures how long a snapshot takes.
    for round in 0..=random::rounds(ROUNDS) {
        let lagging = (scenario.cluster.leader() + random.random_range(1..3)) % 3;
        scenario.leave_behind(lagging, 3);
        let sender = scenario.cluster.leader();
        if round % 2 == 1 {
            scenario.start_until_stalled(lagging, random.random_range(MIB / 4..2 * MIB));
        } else {
            let started = scenario.start_until_checkpoint(lagging, sender);
            if round == 0 {
                scenario.cluster.members[lagging].process().wait_for_line(APPLIED);
                usual_time = started.elapsed();
                scenario.check();
                continue;
            }
            std::thread::sleep(usual_time.mul_f64(random.random()));
        }
        let was_applied = has_applied(&scenario.cluster.members[lagging]);
        // The estimate follows the size of the snapshots and the speed of the machine, so that few kills come too late.
        usual_time = usual_time.mul_f64(if was_applied { 0.5 } else { 1.05 });
        let killed = match victim {
            Victim::Sender => sender,
            Victim::Receiver => lagging,
        };
        scenario.cluster.members[killed].stop(Signal::KILL);
        eprintln!("round {round}: killed the {victim:?}; snapshot applied: {was_applied}");
        scenario.throttle.break_stalled();
        scenario.check();
    }
}

impl Scenario {
    fn start() -> Scenario {
        let config = ClusterConfig::loopback(3).flag("--snapshot-count=10");
        let mut cluster = Cluster::prepare(&config.flag("--snapshot-catchup-entries=2"));
        let throttle = PeerThrottle::start(&mut cluster);
        cluster.start_all();
        Scenario { cluster, throttle }
    }

    fn put(&self, member: usize, key: &str, value: &str) -> i64 {
        let client = self.cluster.members[member].client();
        eventually("a put", || client.put(key, value).ok())
    }

    /// Kills a member, and replaces so many values of 1 MiB. Returns when it needs a snapshot from any leader.
    fn leave_behind(&mut self, lagging: usize, values: usize) {
        self.cluster.members[lagging].stop(Signal::KILL);
        let others = [(lagging + 1) % 3, (lagging + 2) % 3];
        let client = self.cluster.members[others[0]].client();
        let revision = self.put(others[0], "small", "");
        if values > 0 {
            // It only keeps long runs small, so it may fail.
            let _ = client.compact(CompactionRequest { revision, physical: true });
        }
        for key in 0..values {
            let mut bytes = vec![0; MIB as usize * 3 / 4];
            aws_lc_rs::rand::fill(&mut bytes).expect("random bytes");
            self.put(others[0], &format!("large{key}"), &BASE64_STANDARD.encode(bytes));
        }
        let missed = client.status().expect("it serves").raft_index as f64;
        eventually("purged logs", || {
            self.put(others[0], "small", "");
            let mut scrapes =
                others.iter().map(|at| Scrape::of(&self.cluster.members[*at].client_url));
            scrapes.all(|scrape| scrape.value("etcd_raft_log_first_index") > missed).then_some(())
        });
    }

    /// Starts a member, and waits until its snapshot has stalled after so many bytes.
    fn start_until_stalled(&mut self, lagging: usize, bytes: u64) {
        self.throttle.stall_after(lagging, bytes);
        self.cluster.members[lagging].start();
        eventually("a stalled snapshot", || self.throttle.has_stalled().then_some(()));
    }

    /// Starts a member, and returns the time at which the sender begins a checkpoint for it.
    fn start_until_checkpoint(&mut self, lagging: usize, sender: usize) -> Instant {
        self.cluster.members[lagging].start();
        let members = &self.cluster.members;
        eventually("a checkpoint", || {
            (directories(&members[sender]).len() > 1 || has_applied(&members[lagging]))
                .then(Instant::now)
        })
    }

    /// Starts all members. They must become equal, and keep no directory or file but those of their state.
    fn check(&mut self) {
        self.cluster.start_all();
        self.cluster.members.iter().for_each(Member::wait_until_ready);
        check_equal(&self.cluster);
        for member in &self.cluster.members {
            eventually("no leftover files", || {
                (directories(member).len() == 1 && has_no_leftovers(member)).then_some(())
            });
        }
    }

    /// The sent and the reused bytes of the first snapshot after so many lines of the log.
    fn sent(&self, leader: usize, lines: usize) -> (u64, u64) {
        let line = eventually("a sent snapshot", || {
            let lines = self.cluster.members[leader].process().lines_after(lines);
            lines.into_iter().find(|line| line.contains("sent database snapshot"))
        });
        let fields: serde_json::Value = serde_json::from_str(&line).expect("JSON");
        ["bytes", "reused"].map(|name| fields[name].as_u64().expect("a number")).into()
    }
}

fn has_applied(member: &Member) -> bool {
    member.process().find_line(APPLIED, Duration::ZERO).is_some()
}

/// Everything in a member's `state` but the pointer file and the reserve of space.
fn directories(member: &Member) -> Vec<PathBuf> {
    entries(&member.data_dir.join("member/state"))
        .filter(|path| !path.ends_with("generation") && !path.ends_with("etcd-reserve"))
        .collect()
}

fn entries(directory: &Path) -> impl Iterator<Item = PathBuf> {
    fs::read_dir(directory).into_iter().flatten().flatten().map(|entry| entry.path())
}
