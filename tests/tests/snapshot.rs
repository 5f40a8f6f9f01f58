//! Snapshots and hashes are compatible with etcd's tools and servers. Also covers the maintenance
//! calls `MoveLeader` and `Defragment`.

use etcd_bolt::{BoltReader, Content};
use etcd_proto::etcdserverpb::alarm_request::AlarmAction;
use etcd_proto::etcdserverpb::{AlarmRequest, AlarmType};
use etcd_tests::etcdutl::newest_server;
use etcd_tests::wait::eventually;
use etcd_tests::{Client, Cluster, ClusterConfig, Etcdctl, Etcdutl, Member, Signal};
use std::path::{Path, PathBuf};

/// Keys that may differ between two servers with the same history.
const RAFT_META_KEYS: [&str; 3] = ["meta/consistent_index", "meta/term", "meta/historyId"];

fn etcdctl(member: &Member) -> Etcdctl {
    Etcdctl::newest().with_endpoints(&[&member.client_url])
}

/// Waits until the member reports its storage version, which is unset at first.
fn wait_for_version(client: &Client) {
    eventually("the storage's version", || {
        (client.status().ok()?.storage_version == "3.7.0").then_some(())
    });
}

/// Puts, overwrites and deletes keys, leaving exactly `keys` of them. Some values are large.
fn fill(client: &Client, keys: usize) {
    for n in 0..keys {
        client.put(&format!("key{n:04}"), &format!("value{n}").repeat(n % 300)).expect("a put");
    }
    client.put("large", &"0123456789abcdef".repeat(60_000)).expect("a put");
    client.put("key0000", "again").expect("a put");
    client.delete_prefix("key0001").expect("a deletion");
}

/// Lists a bbolt file: each bucket as `bucket/`, and each pair as `bucket/key` with its value.
fn contents(file: &Path) -> Vec<(String, String)> {
    let reader = BoltReader::open(file).expect("a valid bbolt file");
    let mut pairs = Vec::new();
    for bucket in reader.entries(&reader.root()) {
        let bucket = bucket.expect("a valid bbolt file");
        let name = bucket.key.escape_ascii();
        let Content::Bucket(content) = bucket.content else { panic!("{name} is no bucket") };
        pairs.push((format!("{name}/"), String::new()));
        for pair in reader.entries(&content) {
            let pair = pair.expect("a valid bbolt file");
            let Content::Value(value) = pair.content else { panic!("{name} holds a bucket") };
            let key = format!("{name}/{}", pair.key.escape_ascii());
            pairs.push((key, value.escape_ascii().to_string()));
        }
    }
    pairs
}

fn save(etcdctl: &Etcdctl, home: &Path) -> PathBuf {
    let file = home.join("snapshot.db");
    etcdctl.succeed(&["snapshot", "save", &file.to_string_lossy()]);
    file
}

#[test]
fn etcdctl_saves_a_snapshot_that_etcdutl_accepts() {
    let cluster = Cluster::start(&ClusterConfig::loopback(1));
    let member = &cluster.members[0];
    wait_for_version(&member.client());
    fill(&member.client(), 1000);
    let revision =
        member.client().status().expect("the member runs").header.unwrap_or_default().revision;
    for etcdctl in Etcdctl::both() {
        let etcdctl = etcdctl.with_endpoints(&[&member.client_url]);
        let version = etcdctl.version;
        let home = cluster.home.path().join(version);
        std::fs::create_dir_all(&home).expect("a directory");
        let file = save(&etcdctl, &home);
        let status = Etcdutl::newest().snapshot_status(&file);
        assert_eq!(status.revision, revision, "saved by {version}");
        assert_eq!(status.version, "3.7.0", "saved by {version}");
        let bytes = file.metadata().expect("it was saved").len();
        assert_eq!(bytes % 512, 32, "the digest is at its end, saved by {version}");
        assert!(u64::try_from(status.total_size).is_ok_and(|size| size <= bytes), "{status:?}");
        assert_eq!(status.total_keys, 1000, "saved by {version}");
    }
}

#[test]
fn an_etcd_restored_from_a_snapshot_has_the_same_data() {
    let mut cluster = Cluster::start(&ClusterConfig::loopback(1));
    let client = cluster.members[0].client();
    fill(&client, 300);
    etcdctl(&cluster.members[0]).succeed(&["compact", "200", "--physical"]);
    let before = (client.hash_kv(0).expect("a hash"), client.get_prefix("k").expect("the keys"));
    let file = save(&etcdctl(&cluster.members[0]), cluster.home.path());
    cluster.members[0].stop(Signal::TERM);

    let member = &mut cluster.members[0];
    member.data_dir = cluster.home.path().join("restored");
    let (data_dir, peer_url) = (member.data_dir.to_string_lossy(), &member.peer_url);
    Etcdutl::newest().succeed(&[
        "snapshot",
        "restore",
        &file.to_string_lossy(),
        &format!("--name={}", member.name),
        &format!("--data-dir={data_dir}"),
        &format!("--initial-cluster={}={peer_url}", member.name),
        &format!("--initial-advertise-peer-urls={peer_url}"),
    ]);
    let data_dir = data_dir.into_owned();
    member.set_flag("--data-dir", &data_dir);
    member.program = Some(newest_server());
    member.start();
    member.wait_until_ready();
    let client = member.client();
    let (hash, keys) = before;
    let restored = client.hash_kv(hash.hash_revision).expect("a hash");
    assert_eq!((restored.hash, restored.hash_revision), (hash.hash, hash.hash_revision));
    assert_eq!(restored.compact_revision, 200);
    assert_eq!(client.get_prefix("k").expect("the keys"), keys);
    client.put("key0000", "after").expect("no error");
}

/// One operation of a test history.
#[derive(Debug)]
enum Step {
    /// Runs an etcdctl command.
    Run(&'static [&'static str]),
    /// Grants a lease with a fixed id.
    Grant { id: i64 },
    /// Changes an alarm of a member id that does not exist.
    Alarm(AlarmAction, AlarmType),
}

use Step::{Alarm, Grant, Run};

impl Step {
    fn apply(&self, client: &Client, etcdctl: &Etcdctl) {
        match self {
            Run(arguments) => {
                etcdctl.succeed(arguments);
            }
            Grant { id } => {
                client.grant(*id, 3600).expect("the id is free");
            }
            Alarm(action, alarm) => {
                let (action, alarm) = (*action as i32, *alarm as i32);
                let request = AlarmRequest { action, member_id: 7, alarm };
                client.alarm(request).expect("alarm requests always succeed");
            }
        }
    }
}

/// Runs `history` on the member. Returns a line of hashes per step, and a final snapshot.
fn run_history(member: &mut Member, history: &[Step]) -> (Vec<String>, PathBuf) {
    member.start();
    member.wait_until_ready();
    let client = member.client();
    wait_for_version(&client);
    let etcdctl = etcdctl(member);
    let hashes = |after: &str| {
        let (all, keys) = (client.hash().expect("a hash"), client.hash_kv(0).expect("a hash"));
        format!("{} {} {} after {after}", all.hash, keys.hash, keys.compact_revision)
    };
    let mut lines = vec![hashes("the start")];
    for step in history {
        step.apply(&client, &etcdctl);
        lines.push(hashes(&format!("{step:?}")));
    }
    let home = member.data_dir.with_extension("saved");
    std::fs::create_dir_all(&home).expect("a directory");
    let file = save(&etcdctl, &home);
    member.stop(Signal::TERM);
    (lines, file)
}

/// Runs the same history on this server and on a real etcd, and compares hashes and snapshots. They
/// run one after the other with the same name and URLs, so that their ids match.
fn check_hashes(history: &[Step]) {
    let home = tempfile::tempdir().expect("a directory");
    let mut member = Member::standalone(home.path());
    let (ours, our_file) = run_history(&mut member, history);
    member.data_dir = home.path().join("reference.etcd");
    let data_dir = member.data_dir.to_string_lossy().into_owned();
    member.set_flag("--data-dir", &data_dir);
    member.program = Some(newest_server());
    let (references, reference_file) = run_history(&mut member, history);
    assert_eq!(ours, references);
    let both = [&our_file, &reference_file].map(|file| {
        let mut pairs = contents(file);
        pairs.retain(|(key, _)| !RAFT_META_KEYS.contains(&key.as_str()));
        pairs
    });
    assert_eq!(both[0], both[1]);
    // The reader can also parse etcd's live database.
    let live = contents(&member.data_dir.join("member/snap/db"));
    assert!(live.iter().any(|(key, _)| key == "meta/consistent_index"));
}

#[test]
fn keys_and_compactions_hash_as_in_an_etcd() {
    check_hashes(&[
        Run(&["put", "foo", "bar"]),
        Run(&["put", "foo", "bar2"]),
        Run(&["put", "foo2", "v"]),
        Run(&["del", "foo"]),
        Run(&["compact", "3", "--physical"]),
        Run(&["put", "foo", "once more"]),
        Run(&["del", "", "--prefix"]),
        Run(&["compact", "7", "--physical"]),
        Run(&["put", "a", "1"]),
    ]);
}

#[test]
fn users_and_roles_hash_as_in_an_etcd() {
    check_hashes(&[
        Run(&["role", "add", "reader"]),
        Run(&["role", "grant-permission", "reader", "read", "a", "z"]),
        Run(&["role", "grant-permission", "reader", "readwrite", "k"]),
        Run(&["role", "grant-permission", "reader", "write", "prefix", "--prefix"]),
        Run(&["user", "add", "somebody", "--no-password"]),
        Run(&["user", "grant-role", "somebody", "reader"]),
        Run(&["role", "revoke-permission", "reader", "k"]),
        Run(&["user", "add", "nobody", "--no-password"]),
        Run(&["user", "delete", "nobody"]),
        Run(&["put", "k", "v"]),
    ]);
}

#[test]
fn leases_and_alarms_hash_as_in_an_etcd() {
    check_hashes(&[
        Grant { id: 0x1234 },
        Grant { id: -2 },
        Grant { id: i64::MAX },
        Run(&["put", "a", "1", "--lease=1234"]),
        Run(&["put", "b", "1", "--lease=1234"]),
        Run(&["put", "a", "2"]),
        Alarm(AlarmAction::Activate, AlarmType::Nospace),
        Run(&["lease", "revoke", "1234"]),
        Alarm(AlarmAction::Activate, AlarmType::Corrupt),
        Alarm(AlarmAction::Deactivate, AlarmType::Nospace),
        Alarm(AlarmAction::Deactivate, AlarmType::Corrupt),
        Run(&["compact", "4", "--physical"]),
    ]);
}

#[test]
fn etcdctl_move_leader_transfers_leadership() {
    let cluster = Cluster::start(&ClusterConfig::loopback(3));
    let leader = cluster.leader();
    let follower = (leader + 1) % 3;
    let (target, leads) = cluster.members[follower].role().expect("the member runs");
    assert!(!leads);
    let to_target = ["move-leader", &format!("{target:x}")];
    let rejected = etcdctl(&cluster.members[follower]).fail(&to_target);
    assert!(rejected.contains("no leader endpoint given"), "{rejected}");
    etcdctl(&cluster.members[leader]).succeed(&to_target);
    assert_eq!(cluster.leader(), follower);
    let unknown_target = etcdctl(&cluster.members[follower]).fail(&["move-leader", "1234"]);
    assert!(unknown_target.contains("etcdserver: bad leader transferee"), "{unknown_target}");
}

#[test]
fn defragmentation_reclaims_the_space_that_a_compaction_freed() {
    const VALUE: usize = 20_000;
    const PUTS: i64 = 100;
    let cluster = Cluster::start(&ClusterConfig::loopback(1));
    let client = cluster.members[0].client();
    let sizes = || {
        let status = client.status().expect("the member runs");
        assert!(status.db_size_in_use <= status.db_size, "{status:?}");
        (status.db_size, status.db_size_in_use)
    };
    for n in 0..PUTS {
        client.put("k", &n.to_string().repeat(VALUE)[..VALUE]).expect("a put");
    }
    let full = PUTS * i64::try_from(VALUE).expect("it is small");
    // A real etcd commits its backend only every 100 ms.
    eventually("the size of all puts", || (sizes().0 > full).then_some(()));
    let revision = (PUTS + 1).to_string();
    let etcdctl = etcdctl(&cluster.members[0]);
    etcdctl.succeed(&["compact", &revision, "--physical"]);
    eventually("the compaction to free space", || (sizes().1 < full / 5).then_some(()));
    etcdctl.succeed(&["defrag"]);
    assert!(sizes().0 < full / 5, "{:?}", sizes());
    let kept = client.get("k", etcd_tests::client::Consistency::Linearizable).expect("a range");
    assert_eq!(kept.map(|kv| kv.value.len()), Some(VALUE));
}
