//! Tests of the files that `snapshot restore` writes.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::os::unix::fs::PermissionsExt as _;

use etcd_bolt::{BoltReader, Content};
use etcd_wal::{SnapshotFile, Wal};

use crate::program::{assert_fails, fixture_dir, restore_two, succeed};

const FIRST: u64 = 0x43cc_f13c_9d84_d8d2;
const SECOND: u64 = 0x58a8_8bf9_7839_8f80;

type Pairs = BTreeMap<String, Vec<u8>>;

fn bucket(reader: &BoltReader, name: &str) -> Pairs {
    let intact = "the file is valid";
    let mut buckets = reader.entries(&reader.root()).map(|entry| entry.expect(intact));
    let found = buckets.find(|entry| entry.key == name).expect("the bucket is there");
    let Content::Bucket(bucket) = found.content else { panic!("{name} is no bucket") };
    let pairs = reader.entries(&bucket).map(|entry| {
        let entry = entry.expect(intact);
        let Content::Value(value) = entry.content else { panic!("a bucket in a bucket") };
        (String::from_utf8_lossy(&entry.key).into_owned(), value.to_vec())
    });
    pairs.collect()
}

#[test]
fn the_database_has_the_new_members_and_all_else_of_the_snapshot() {
    let directory = fixture_dir();
    restore_two(directory.path(), "");
    let database = directory.path().join("d/member/snap/db");
    let reader = BoltReader::open(&database).expect("it is a database");
    let members = bucket(&reader, "members");
    let [first, second] = &members.values().collect::<Vec<_>>()[..] else { panic!("{members:?}") };
    let json = |id, url, name| format!(r#"{{"id":{id},"peerURLs":["{url}"],"name":"{name}"}}"#);
    assert_eq!(*first, json(FIRST, "http://127.0.0.1:2", "b").as_bytes());
    assert_eq!(*second, json(SECOND, "http://127.0.0.1:1", "a").as_bytes());
    assert!(bucket(&reader, "members_removed").is_empty());
    let meta = bucket(&reader, "meta");
    assert_eq!(meta["consistent_index"], 2_u64.to_be_bytes());
    assert_eq!(meta["term"], 1_u64.to_be_bytes());
    assert_eq!(meta["storageVersion"], b"3.7.0");

    let source = BoltReader::open(&directory.path().join("new.db")).expect("it is a snapshot");
    for name in ["alarm", "auth", "authRoles", "authUsers", "cluster", "key", "lease"] {
        assert_eq!(bucket(&reader, name), bucket(&source, name), "{name}");
    }
    let mode = |path: &str| {
        let metadata = fs::metadata(directory.path().join(path)).expect("it exists");
        metadata.permissions().mode() & 0o777
    };
    assert_eq!((mode("d"), mode("d/member"), mode("d/member/snap/db")), (0o700, 0o700, 0o600));
}

#[test]
fn the_log_only_adds_the_members() {
    let directory = fixture_dir();
    restore_two(directory.path(), " --wal-dir log");
    assert!(!directory.path().join("d/member/wal").exists());
    let wal = Wal::open(&directory.path().join("log")).expect("it is a log");
    let metadata = wal.metadata();
    assert_eq!((metadata.node_id, metadata.cluster_id), (SECOND, 0x3d93_f952_f492_92c8));
    let state = wal.hard_state();
    assert_eq!((state.term, state.vote, state.commit), (1, FIRST, 2));
    let positions = wal.snapshots().iter().map(|snapshot| (snapshot.index, snapshot.term));
    assert_eq!(positions.collect::<Vec<_>>(), [(0, 0), (2, 1)]);
    let log = wal.log_after(&wal.snapshots()[0]).expect("it begins there");
    assert_eq!(log.indexes(), 1..3);
    for index in 1..3 {
        let entry = log.read(index).expect("it exists");
        assert_eq!((entry.r#type, entry.term, entry.index), (1, 1, index));
    }

    let files = SnapshotFile::list(&directory.path().join("d/member/snap")).expect("it exists");
    let [file] = &files[..] else { panic!("{files:?}") };
    let snapshot = SnapshotFile::read(file).expect("the data are valid");
    assert_eq!((snapshot.index, snapshot.term), (2, 1));
    assert_eq!(snapshot.conf_state.voters, [FIRST, SECOND]);
    assert_eq!(wal.snapshots()[1].conf_state.as_ref(), Some(&snapshot.conf_state));
}

#[test]
fn the_wal_dir_may_be_in_the_member_directory() {
    for wal_dir in ["d/member/wal", "./d/../d/member/logs/wal/"] {
        let directory = fixture_dir();
        restore_two(directory.path(), &format!(" --wal-dir {wal_dir}"));
        let wal = Wal::open(&directory.path().join(wal_dir)).expect("it is a log");
        assert_eq!(wal.metadata().node_id, SECOND);
        assert!(directory.path().join("d/member/snap/db").is_file());
    }
}

#[test]
fn what_an_interrupted_restore_left_is_replaced() {
    let directory = fixture_dir();
    let left = directory.path().join("d/member.tmp/snap");
    fs::create_dir_all(&left).expect("a directory");
    fs::write(left.join("db"), "half a database").expect("a file");
    let busy = File::open(directory.path().join("d")).expect("a directory");
    busy.lock().expect("it is not locked");
    let args = "snapshot restore new.db --data-dir d";
    assert_fails(directory.path(), args, "d: another process restores to it");
    assert!(left.exists());
    drop(busy);
    succeed(directory.path(), args);
    let names = fs::read_dir(directory.path().join("d")).expect("a directory");
    let names: Vec<_> = names.map(|entry| entry.expect("an entry").file_name()).collect();
    assert_eq!(names, ["member"]);
}

#[test]
fn a_bumped_revision_exceeds_compacted_revisions() {
    let directory = fixture_dir();
    // The last changes were deletions, and a compaction has removed them.
    succeed(directory.path(), "snapshot restore deleted.db --bump-revision 10 --mark-compacted");
    assert_eq!(succeed(directory.path(), "hashkv default.etcd").split(", ").nth(1), Some("110"));
}
