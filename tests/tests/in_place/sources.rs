//! Each source gives each host the rows that release 0.2.0 writes for the same flags. The hosts of one restore may run
//! different releases, so other rows need a flag that those reject.

use etcd_tests::backup::Archive;
use etcd_tests::process::server_is_ours;
use etcd_tests::wait::eventually;
use etcd_tests::{Cluster, ClusterConfig, Member, Signal};

use super::restores::{follow, save};
use super::steps::put;
use super::terminal::{command_after, paste};

/// A snapshot's keys get their new leases in place.
const SNAPSHOT_ROWS: &str =
    r#"hash 374011344, lock at 2 with lease cd6e10fe91ca4c8, [("ann", [])]"#;
/// An archive's leased keys are put again.
const ARCHIVE_ROWS: &str =
    r#"hash 2191172984, lock at 1002 with lease cd6e10fe91ca4c8, [("ann", [])]"#;

/// Restores `source` on all hosts, and expects these `flags` in the command for the others.
fn check(hosts: usize, source: &str, flags: &[&str], rows: &str) {
    if !server_is_ours() {
        return;
    }
    let mut cluster = Cluster::prepare(&ClusterConfig::loopback(hosts).flag("--bcrypt-cost=4"));
    let archive = Archive::in_directory(&cluster.home.path().join("archive"));
    cluster.members.iter_mut().for_each(|member| archive.configure(member, "10ms"));
    cluster.start_all();
    let client = cluster.members[0].client();
    client.add_user("ann", "password").expect("a user");
    client.grant(7, 3600).expect("a lease");
    client.put_leased("lock", "holder", 7).expect("a put");
    archive.wait_for(client.put("plain", "value").expect("a put"));
    save(&cluster.members[0]);
    cluster.members.iter_mut().for_each(|member| member.stop(Signal::TERM));

    let (first, others) = cluster.members.split_first().expect("a member");
    let line = format!("etcdutl member restore {source} --bump-revision=1000");
    let printed = paste(first, &line).expect("a restore");
    for other in others {
        let command = command_after(&printed, ", run:");
        let names = command.split([' ', '=']).filter(|word| word.starts_with("--"));
        let common =
            ["--users-index", "--bump-revision", "--initial-cluster-token", "--initial-cluster"];
        assert_eq!(Vec::from_iter(names), [flags, &common].concat());
        follow(&printed, first, other).expect("a restore");
    }
    cluster.start_all();
    put(&cluster.members[0], "later");
    for member in &cluster.members {
        assert_eq!(describe(member), rows);
        assert_eq!(member.client().members().expect("the members").members.len(), hosts);
    }
}

fn describe(member: &Member) -> String {
    let client = member.client();
    let lock = eventually("a read", || client.get_prefix("lock").ok()).remove(0);
    let hash = client.hash_kv(1004).expect("a hash").hash;
    let leases = client.leases().expect("the leases");
    assert_eq!(leases, [lock.lease]);
    let users = client.users().expect("the users");
    format!("hash {hash}, lock at {} with lease {:x}, {users:?}", lock.mod_revision, lock.lease)
}

#[test]
fn a_snapshot_is_restored_on_one_and_on_three_hosts() {
    for hosts in [1, 3] {
        check(hosts, "backup.db", &["--to-revision"], SNAPSHOT_ROWS);
    }
}

#[test]
fn a_data_directory_is_restored_on_one_and_on_three_hosts() {
    for hosts in [1, 3] {
        check(hosts, "$ETCD_DATA_DIR", &["--to-revision"], SNAPSHOT_ROWS);
    }
}

#[test]
fn the_archive_is_restored_on_one_and_on_three_hosts() {
    for hosts in [1, 3] {
        check(hosts, "$ETCD_BACKUP_URL", &["--timeline", "--to-index"], ARCHIVE_ROWS);
    }
}
