//! Members of an earlier release and of this one send each other snapshots, and one goes back.
//! `cargo xtask upgrade` runs it.

use std::path::{Path, PathBuf};

use clap::Parser;
use etcd_tests::wait::eventually;
use etcd_tests::{Cluster, ClusterConfig, Member, Signal, revision_files};

/// Together enough for files that are old enough to be compressed.
const KEYS: usize = 140;
const VALUE_BYTES: usize = 500_000;

/// Adds a member of each release to a cluster of the other, and compares their hashes.
#[derive(Parser)]
struct Arguments {
    /// The server of the earlier release.
    #[arg(long, value_name = "PATH")]
    upgrade_from: PathBuf,
}

fn main() {
    let earlier = Arguments::parse().upgrade_from;
    check_snapshot(Some(&earlier), None);
    println!("this release has installed a snapshot of the earlier one");
    check_snapshot(None, Some(&earlier));
    println!(
        "the earlier release has installed a snapshot of compressed files, and started on them"
    );
}

/// `None` stands for the server of this release.
fn check_snapshot(sender: Option<&Path>, receiver: Option<&Path>) {
    let config = ClusterConfig::loopback(1).flag("--snapshot-count=10");
    let mut cluster = Cluster::prepare(&config.flag("--snapshot-catchup-entries=2"));
    cluster.members[0].program = sender.map(Path::to_owned);
    cluster.start_all();
    let (leader, mut joiner) = (&cluster.members[0], Member::standalone(cluster.home.path()));
    let client = leader.client();
    for key in 0..KEYS {
        let value = format!("{key:09} ").repeat(VALUE_BYTES / 10);
        client.put(&format!("k{key}"), &value).expect("a put");
    }
    if sender.is_none() {
        eventually("a compressed file", || revision_files::has_compressed(leader).then_some(()));
    }

    let members = format!("{},{}={}", cluster.initial_cluster(), joiner.name, joiner.peer_url);
    joiner.set_flag("--initial-cluster", &members);
    joiner.set_flag("--initial-cluster-state", "existing");
    joiner.program = receiver.map(Path::to_owned);
    let id = client.add_learner(&joiner.peer_url).expect("a learner").member.expect("its id").id;
    joiner.start();
    joiner.process().wait_for_line("applied snapshot");
    eventually("a promotion", || client.promote_member(id).ok());

    let revision = eventually("a put", || client.put("end", "").ok());
    let hash = |member: &Member| {
        let client = member.client();
        eventually("a hash", || client.hash_kv(revision).ok()).hash
    };
    let sent = hash(leader);
    assert_eq!(hash(&joiner), sent, "the members differ");

    if sender.is_none() {
        let member = &mut cluster.members[0];
        member.stop(Signal::TERM);
        member.program = receiver.map(Path::to_owned);
        member.start();
        assert_eq!(hash(member), sent, "going back has changed the data");
    }
}
