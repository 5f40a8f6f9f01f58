//! Starts the server under test on etcd's data directories, and checks its contents.

use super::source_cluster::{self, KilledCluster, LEASE, LEASED_KEY, ORIGINAL_DIR};
use etcd_tests::client::Consistency;
use etcd_tests::history::Record;
use etcd_tests::process::server_is_ours;
use etcd_tests::wait::eventually;
use etcd_tests::{Cluster, Contents, History, Release, Signal};
use rand::RngExt;
use rand::rngs::StdRng;
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

/// The prefix of the keys that are put after the takeover.
const PREFIX: &str = "after/";

/// The number of puts to wait for, before and after the restart.
const PUTS: usize = 50;

/// etcd runs on this copy, so that the original stays untouched.
const COPY_DIR: &str = "copy";

/// The longest time after which a member's first start is interrupted.
const MAX_KILL_DELAY: Duration = Duration::from_millis(400);

/// Starts the server under test and checks that it has all of etcd's data, accepts writes, and
/// survives a restart.
pub(crate) fn check(mut killed: KilledCluster, random: &mut StdRng) {
    let revision = killed.revision();
    let mut expected = contents_in_etcd(&mut killed.cluster, killed.spec.release, |_| revision);
    expected.forget_leases(&killed.trace.uncertain_leases);
    let cluster = &mut killed.cluster;
    switch_program(cluster, killed.spec.release);
    interrupt_start(cluster, random);
    cluster.start_all();
    let mut contents = Contents::of(cluster, revision);
    contents.forget_leases(&killed.trace.uncertain_leases);
    contents.assert_same("the server under test", &expected, "etcd");
    check_puts(cluster, source_cluster::PREFIX, &killed.record);

    let voters = killed.spec.voters;
    let history = History::start(&cluster.client_urls()[..voters], 2, PREFIX);
    history.wait_for_more(PUTS);
    let client = cluster.members[0].client();
    client.revoke(LEASE).expect("the lease lives");
    assert_eq!(client.get(LEASED_KEY, Consistency::Linearizable), Ok(None));
    if let Some(learner) = cluster.members[voters..].first() {
        let id = learner.id();
        eventually("one more voter", || client.promote_member(id).ok());
    }
    drop(client);
    restart(cluster);
    history.wait_for_more(PUTS);
    let record = history.finish();
    let revision = cluster.wait_for_same_revision();
    Contents::of(cluster, revision);
    check_puts(cluster, source_cluster::PREFIX, &killed.record);
    check_puts(cluster, PREFIX, &record);
}

/// Returns the contents that etcd itself finds in a copy of the members' data, and then kills it.
/// `revision` chooses the revision to read once etcd serves.
pub(crate) fn contents_in_etcd(
    cluster: &mut Cluster,
    release: Release,
    revision: impl Fn(&Cluster) -> i64,
) -> Contents {
    let [original, copy] = [ORIGINAL_DIR, COPY_DIR].map(|name| cluster.home.path().join(name));
    // WAL files are preallocated and mostly sparse.
    let mut command = Command::new("cp");
    command.args(["--recursive", "--sparse=always"]).args([&original, &copy]);
    assert!(command.status().expect("coreutils").success(), "{command:?}");
    move_to(cluster, ORIGINAL_DIR, COPY_DIR);
    for member in &mut cluster.members {
        member.program = Some(release.server());
    }
    cluster.start_all();
    let revision = revision(cluster);
    let contents = Contents::of(cluster, revision);
    cluster.members.iter_mut().for_each(|member| member.stop(Signal::KILL));
    move_to(cluster, COPY_DIR, ORIGINAL_DIR);
    std::fs::remove_dir_all(copy).expect("a directory");
    contents
}

/// Rewrites the members' path arguments from one directory to the other.
fn move_to(cluster: &mut Cluster, from: &str, to: &str) {
    let [from, to] =
        [from, to].map(|name| format!("{}/", cluster.home.path().join(name).display()));
    for argument in cluster.members.iter_mut().flat_map(|member| &mut member.arguments) {
        *argument = argument.replace(&from, &to);
    }
}

/// Starts the server under test on data of this release.
pub(crate) fn start(cluster: &mut Cluster, release: Release) {
    switch_program(cluster, release);
    cluster.start_all();
}

fn switch_program(cluster: &mut Cluster, release: Release) {
    for member in &mut cluster.members {
        member.program = program(release);
    }
}

/// Starts each member and kills it at a random point of the takeover.
fn interrupt_start(cluster: &mut Cluster, random: &mut StdRng) {
    for member in &mut cluster.members {
        member.start();
        std::thread::sleep(MAX_KILL_DELAY.mul_f64(random.random()));
        member.stop(Signal::KILL);
    }
}

/// Returns the program to run instead of the server under test, if any. etcd 3.7 cannot start on
/// data of 3.4, so a run against a real etcd uses 3.4 there.
fn program(release: Release) -> Option<PathBuf> {
    (!server_is_ours() && release < Release::V3_5).then(|| release.server())
}

/// Kills the first member, stops the others, and starts all again.
fn restart(cluster: &mut Cluster) {
    let mut signal = Signal::KILL;
    for member in &mut cluster.members {
        let mut process = member.take_process();
        process.signal(signal);
        process.wait_for_exit();
        signal = Signal::TERM;
    }
    cluster.start_all();
}

/// Checks that every member has applied each acknowledged put exactly once.
fn check_puts(cluster: &Cluster, prefix: &str, record: &Record) {
    assert!(record.acknowledged > 0);
    for member in &cluster.members {
        let stored = member.client().get_prefix(prefix).expect("a serializable read");
        record.check(&member.name, &stored);
    }
}
