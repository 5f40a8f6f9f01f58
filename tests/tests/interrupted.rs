//! Members are killed during a long operation, which must complete after the restart or have no
//! effect. One test instead partitions a member during a watch.

mod compaction;
mod rewrite;
mod snapshot_install;
mod snapshot_transfer;
mod transaction;

use etcd_tests::wait::eventually;
use etcd_tests::{Cluster, Signal};

/// Kills all members at once, and waits until they have exited.
fn kill_all(cluster: &mut Cluster) {
    for member in &cluster.members {
        member.process().signal(Signal::KILL);
    }
    for member in &mut cluster.members {
        member.take_process().wait_for_exit();
    }
}

/// Checks that the members reach the same revision and the same hash.
#[track_caller]
fn check_equal(cluster: &Cluster) {
    let revision = cluster.wait_for_same_revision();
    let mut hashes = Vec::new();
    for member in &cluster.members {
        let client = member.client();
        let hash = eventually("a hash", || client.hash_kv(revision).ok());
        hashes.push((hash.hash, hash.compact_revision));
    }
    assert!(hashes.iter().all(|hash| *hash == hashes[0]), "the members differ: {hashes:?}");
}
