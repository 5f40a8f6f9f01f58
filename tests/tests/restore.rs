//! This project's `etcdutl` restores snapshots of etcd 3.4 to 3.7 and of this server.

use etcd_proto::etcdserverpb as pb;
use etcd_proto::mvccpb::KeyValue;
use etcd_tests::client::Consistency;
use etcd_tests::process::{built_program, command_without_etcd_env, server_is_ours};
use etcd_tests::{Client, Cluster, ClusterConfig, Etcdctl, Release, Signal};
use std::path::{Path, PathBuf};
use tempfile::TempDir;

/// The value of `--bump-revision`.
const BUMP: i64 = 1000;

/// A lease and the key attached to it.
const LEASE: i64 = 77;
const LEASED: &str = "key/leased";

/// The prefix of all keys.
const PREFIX: &str = "key/";

/// A snapshot file and its expected contents.
struct Backup {
    /// The etcd release that saved it; `None` for the server under test.
    source: Option<Release>,
    file: PathBuf,
    revision: i64,
    keys: Vec<KeyValue>,
    users: Vec<(String, Vec<String>)>,
    hash: u32,
}

/// How a snapshot is restored.
#[derive(Debug, Clone, Copy)]
struct Case {
    /// The etcd release that runs on the restored data; `None` for the server under test.
    target: Option<Release>,
    is_bumped: bool,
}

#[test]
fn snapshots_of_every_server_are_restored() {
    if !server_is_ours() {
        return;
    }
    let directory = TempDir::with_prefix("etcd-test-").expect("a temporary directory");
    let servers = Vec::from_iter(Release::available().into_iter().map(Some).chain([None]));
    let backups = Vec::from_iter(servers.iter().map(|source| save(*source, directory.path())));
    let is_target = |server: &Option<Release>| server.is_none_or(|it| it >= Release::V3_6);
    let (mut numbers, step) = (0.., etcd_tests::random::usual_or_full(5, 1));
    for members in [1, 3] {
        let mut cluster = Cluster::prepare(&ClusterConfig::loopback(members).default_timeouts());
        for backup in &backups {
            for target in servers.iter().copied().filter(is_target) {
                for is_bumped in [false, true] {
                    let case = Case { target, is_bumped };
                    if is_possible(backup, case) && numbers.next().is_some_and(|it| it % step == 0)
                    {
                        check(&mut cluster, backup, case);
                    }
                }
            }
        }
    }
}

#[test]
fn etcd_starts_on_three_exports_of_one_member() {
    if !server_is_ours() {
        return;
    }
    let mut cluster = Cluster::start(&ClusterConfig::loopback(3).default_timeouts());
    let revision = cluster.members[0].client().put("key", "value").expect("a put");
    cluster.wait_for_same_revision();
    cluster.members.iter_mut().for_each(|member| member.stop(Signal::TERM));
    let source = cluster.members[0].data_dir.clone();
    for member in &mut cluster.members {
        let exported = member.data_dir.with_extension("back");
        let mut export = command_without_etcd_env(built_program("etcdutl"));
        export.args(["export", "--member", &member.name, "--data-dir"]).arg(&source);
        let output = export.arg("--to").arg(&exported).output().expect("etcdutl runs");
        assert!(output.status.success(), "{output:?}");
        member.set_data_dir(exported);
        member.program = Some(Release::V3_7.server());
    }
    cluster.start_all();
    for member in &cluster.members {
        let found = member.client().get("key", Consistency::Linearizable).expect("a get");
        assert_eq!(found.expect("the key").mod_revision, revision);
    }
}

/// An etcd does not start on data of a later version.
fn is_possible(backup: &Backup, case: Case) -> bool {
    case.target != Some(Release::V3_6) || backup.source.is_some_and(|it| it <= Release::V3_6)
}

/// Starts a server, writes test data, and saves a snapshot.
fn save(source: Option<Release>, directory: &Path) -> Backup {
    let mut cluster = Cluster::prepare(&ClusterConfig::loopback(1));
    cluster.members[0].program = source.map(Release::server);
    cluster.start_all();
    let client = cluster.members[0].client();
    for number in 0..100 {
        client.put(&format!("{PREFIX}{}", number % 40), &number.to_string()).expect("a put");
    }
    client.grant(LEASE, 3600).expect("a lease");
    client.put_leased(LEASED, "as long as its lease", LEASE).expect("a put");
    client.delete_prefix(&format!("{PREFIX}7")).expect("a deletion");
    client.add_user("ann", "a password").expect("a user");
    client.compact(pb::CompactionRequest { revision: 50, physical: true }).expect("a compaction");
    let revision = client.put(&format!("{PREFIX}last"), "").expect("a put");
    let file =
        directory.join(source.map_or("own.db".to_owned(), |source| format!("{source:?}.db")));
    let etcdctl = Etcdctl::newest().with_endpoints(&cluster.client_urls());
    etcdctl.succeed(&["snapshot", "save", &file.to_string_lossy()]);
    let keys = client.get_prefix(PREFIX).expect("the keys");
    let users = client.users().expect("the users");
    let hash = client.hash_kv(revision).expect("a hash").hash;
    Backup { source, file, revision, keys, users, hash }
}

fn check(cluster: &mut Cluster, backup: &Backup, case: Case) {
    let members = cluster.members.len();
    let context = format!("{:?} to {members} members, {case:?}", backup.source);
    restore(cluster, backup, case);
    for member in &mut cluster.members {
        member.program = case.target.map(Release::server);
    }
    cluster.start_all();
    let revision = backup.revision + if case.is_bumped { BUMP } else { 0 };
    assert_eq!(cluster.wait_for_same_revision(), revision, "{context}");
    for member in &cluster.members {
        let client = member.client();
        assert_eq!(client.get_prefix(PREFIX).as_ref(), Ok(&backup.keys), "{context}");
        assert_eq!(client.users().as_ref(), Ok(&backup.users), "{context}");
        assert_eq!(client.leases(), Ok(vec![LEASE]), "{context}");
        if case.is_bumped {
            check_compacted(&client, member.client_url.as_str(), backup.revision, &context);
        } else {
            let hash = client.hash_kv(revision).expect("a hash").hash;
            assert_eq!(hash, backup.hash, "{context}");
        }
    }
    let client = cluster.members[0].client();
    assert_eq!(client.put(LEASED, "no longer"), Ok(revision + 1), "{context}");
    client.revoke(LEASE).expect("the lease exists");
    let put = client.get(LEASED, Consistency::Linearizable).expect("a read");
    assert!(put.is_some(), "{context}: the key has no lease any more");
    cluster.wait_for_same_revision();
    let hashes = cluster.members.iter().map(|member| member.client().hash_kv(revision + 1));
    let hashes: Vec<_> = hashes.map(|hash| hash.expect("a hash").hash).collect();
    assert!(hashes.iter().all(|hash| *hash == hashes[0]), "{context}: {hashes:?}");
    for member in &mut cluster.members {
        member.stop(Signal::KILL);
        member.delete_data();
    }
}

/// Restores the snapshot into each member's data directory.
fn restore(cluster: &Cluster, backup: &Backup, case: Case) {
    for member in &cluster.members {
        let mut command = command_without_etcd_env(built_program("etcdutl"));
        command.args(["snapshot", "restore"]).arg(&backup.file);
        command.args(["--name", &member.name, "--initial-cluster", &cluster.initial_cluster()]);
        command.args(["--initial-advertise-peer-urls", &member.peer_url]);
        command.arg("--data-dir").arg(&member.data_dir);
        if case.is_bumped {
            command.args(["--bump-revision", &BUMP.to_string(), "--mark-compacted"]);
        }
        let output = command.output().expect("it can be run");
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    }
}

/// Checks that a client that resumes from the snapshot's last revision gets a compaction error.
fn check_compacted(client: &Client, url: &str, revision: i64, context: &str) {
    let key = PREFIX.as_bytes().to_vec().into();
    let read = client.range(pb::RangeRequest { key, revision, ..Default::default() });
    let failure = read.expect_err("it is compacted");
    assert!(failure.message.contains("compacted"), "{context}: {failure}");
    let from = format!("--rev={}", revision + 1);
    let watch = Etcdctl::newest().with_endpoints(&[url]);
    let output = watch.run_until(1, &["watch", &from, "--prefix", PREFIX], "");
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(errors.contains("required revision has been compacted"), "{context}: {errors}");
}
