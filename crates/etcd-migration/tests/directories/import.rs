//! Tests of the import of an etcd data directory.

use std::fs::{self, File, OpenOptions};

use etcd_membership::MemberId;
use etcd_migration::Error;
use etcd_proto::etcdserverpb::{InternalRaftRequest, Request};
use etcd_proto::raftpb::{ConfChangeType, EntryType};
use etcd_raft::{HardState, Position};
use etcd_storage::{Log, LogOptions};
use prost::Message as _;

use crate::etcd_builder::{
    CLUSTER, EtcdBuilder, MEMBER, TERM, find, import, keys, member, open, segment,
};

#[test]
fn what_was_applied_comes_from_the_database_and_the_rest_from_the_log() {
    let mut etcd = EtcdBuilder::bootstrapped();
    etcd.put("a");
    etcd.put("b");
    etcd.put("c");
    etcd.applied(2);
    etcd.key(2, "a");
    etcd.set("members", b"1111", member(MEMBER, "http://127.0.0.1:1").as_bytes());
    etcd.set("meta", b"storageVersion", b"3.7.0");
    let paths = etcd.write(2);
    import(&paths);
    for _ in 0..2 {
        let (views, position, identity) = open(&paths);
        assert_eq!(keys(&views), ["a=stored@2", "b=logged@3", "c=logged@4"]);
        assert_eq!(position, Position { term: TERM, index: 4 });
        assert_eq!((identity.member.0, identity.cluster.0), (MEMBER, CLUSTER));
        assert_eq!(
            views.cluster().members.get(identity.member).expect("the local member").name,
            "m1111"
        );
        drop(views);
        assert!(find(&paths).expect("readable").is_none(), "the data are imported only once");
    }
    let retired = |name: &str| paths.member().join(name).exists();
    assert!(retired("snap.etcd") && retired("wal.etcd") && !retired("wal"));
    assert!(paths.etcd_snap().is_file(), "the guard");
}

#[test]
fn members_of_an_etcd_before_3_6_come_from_its_log() {
    let mut etcd = EtcdBuilder::bootstrapped();
    etcd.change(ConfChangeType::ConfChangeAddLearnerNode, 0x12, &member(0x12, "http://b:1"));
    let request = Request {
        method: "PUT".to_owned(),
        path: format!("/0/members/{MEMBER:x}/attributes"),
        val: r#"{"name":"first","clientURLs":["http://a:2"]}"#.to_owned(),
        ..Default::default()
    };
    etcd.append(EntryType::EntryNormal, request.encode_to_vec());
    etcd.put("a");
    etcd.applied(4);
    etcd.key(2, "a");
    // A database before 3.6 may still list a member that was removed long ago.
    etcd.set("members", b"99", member(0x99, "http://gone:1").as_bytes());
    etcd.change(ConfChangeType::ConfChangeRemoveNode, 0x12, "");
    let paths = etcd.write(4);
    let directory = find(&paths).expect("readable").expect("there are data");
    let found: Vec<_> = directory.members().iter().map(|m| (m.id.0, m.is_learner)).collect();
    assert_eq!(found, [(0x12, true), (MEMBER, false)]);
    directory.import().expect("imported");
    let (views, ..) = open(&paths);
    let members = &views.cluster().members;
    assert!(members.is_removed(MemberId(0x12)) && members.len() == 1);
    let own = members.get(MemberId(MEMBER)).expect("the local member");
    assert_eq!((&own.name[..], &own.client_urls[..]), ("first", &["http://a:2".to_owned()][..]));
}

#[test]
fn a_database_ahead_of_its_log_keeps_its_applied_position() {
    let mut etcd = EtcdBuilder::bootstrapped();
    etcd.applied(9);
    etcd.key(2, "a");
    let paths = etcd.write(1);
    import(&paths);
    let (views, position, _) = open(&paths);
    assert_eq!(keys(&views), ["a=stored@2"]);
    assert_eq!(position, Position { term: TERM, index: 9 });
}

/// A lagging follower received a database, and was killed before it installed it.
#[test]
fn a_received_database_is_used_if_the_log_starts_after_it() {
    let mut etcd = EtcdBuilder::bootstrapped();
    etcd.set("meta", b"storageVersion", b"3.7.0");
    etcd.applied(1);
    etcd.received_snapshot(10);
    etcd.put("b");
    let paths = etcd.write(11);
    let received_snapshot = paths.etcd_snap().join("000000000000000a.snap.db");
    let error = find(&paths).expect_err("the database ends too early").to_string();
    assert!(error.contains("db") && error.contains("entry 10"), "{error}");
    etcd.applied(9);
    etcd.write_database(&received_snapshot);
    let error = find(&paths).expect_err("the received one ends too early").to_string();
    assert!(error.contains("snap.db") && error.contains("entry 10"), "{error}");
    etcd.set("members", b"1111", member(MEMBER, "http://127.0.0.1:1").as_bytes());
    etcd.applied(10);
    etcd.key(7, "a");
    etcd.write_database(&received_snapshot);
    import(&paths);
    let (views, position, _) = open(&paths);
    assert_eq!(keys(&views), ["a=stored@7", "b=logged@8"]);
    assert_eq!(position, Position { term: TERM, index: 11 });
}

/// A follower writes the first entries of a term before the hard state with that term.
#[test]
fn the_vote_is_cleared_if_entries_have_a_newer_term_than_the_hard_state() {
    let mut etcd = EtcdBuilder::bootstrapped();
    etcd.put("a");
    etcd.applied(1);
    let paths = etcd.write(2);
    let log = OpenOptions::new().write(true).open(segment(&paths)).expect("a segment");
    let length = log.metadata().expect("readable").len();
    // The last record is the hard state.
    log.set_len(length - 1).expect("cut");
    import(&paths);
    let log = Log::open(&paths.log(), &LogOptions::default()).expect("a log");
    let state = HardState::load(&log).expect("readable");
    let commit = Position { term: TERM, index: 1 };
    assert_eq!(state, HardState { term: TERM, vote: MemberId(0), commit });
}

#[test]
fn the_members_of_an_etcd_before_3_6_are_not_taken_from_a_damaged_snapshot_file() {
    let mut etcd = EtcdBuilder::bootstrapped();
    etcd.applied(1);
    etcd.received_snapshot(10);
    etcd.put("a");
    etcd.applied(10);
    let paths = etcd.write(11);
    let file = paths.etcd_snap().join("0000000000000002-000000000000000a.snap");
    fs::write(&file, "damaged").expect("written");
    let error = find(&paths).expect_err("only this file has the members").to_string();
    assert!(error.contains(file.to_str().expect("a name")), "{error}");
}

/// etcd has created its database, but no WAL.
#[test]
fn an_empty_database_without_a_wal_is_ignored() {
    let etcd = EtcdBuilder::bootstrapped();
    let paths = etcd.write(1);
    fs::remove_dir_all(paths.etcd_wal()).expect("removed");
    for _ in 0..2 {
        assert!(find(&paths).expect("readable").is_none());
        // The second round is a restart after this server has bootstrapped a cluster.
        fs::create_dir_all(paths.state()).expect("a directory");
    }
}

#[test]
fn a_database_of_no_bytes_is_ignored_only_without_a_wal() {
    let etcd = EtcdBuilder::bootstrapped();
    let paths = etcd.write(1);
    fs::write(paths.etcd_snap().join("db"), "").expect("written");
    assert!(find(&paths).is_err());
    fs::remove_dir_all(paths.etcd_wal()).expect("removed");
    assert!(find(&paths).expect("readable").is_none());
    etcd_migration::guard_against_etcd(&paths).expect("the guard replaces the file");
}

#[test]
fn unusable_data_are_rejected_with_their_path_and_left_unchanged() {
    let mut etcd = EtcdBuilder::bootstrapped();
    etcd.put("a");
    etcd.applied(1);
    let paths = etcd.write(2);
    let database = paths.etcd_snap().join("db");
    for file in [&database, &segment(&paths)] {
        let original = fs::read(file).expect("readable");
        let mut damaged = original.clone();
        damaged[8..].fill(0xa5);
        fs::write(file, &damaged).expect("written");
        let error = find(&paths).expect_err("damaged").to_string();
        assert!(error.contains(file.to_str().expect("a name")), "{error}");
        assert_eq!(fs::read(file).expect("readable"), damaged);
        fs::write(file, original).expect("written");
    }
    let lock = File::open(&database).expect("a file");
    lock.lock().expect("the file is not locked");
    assert!(matches!(find(&paths), Err(Error::InUse { .. })));
    drop(lock);
    fs::create_dir(paths.state()).expect("a directory");
    assert!(find(&paths).expect_err("both are there").to_string().contains("state"));
    fs::remove_dir(paths.state()).expect("removed");
    import(&paths);
}

#[test]
fn leftovers_of_an_interrupted_import_are_discarded() {
    let mut etcd = EtcdBuilder::bootstrapped();
    etcd.put("a");
    etcd.applied(1);
    let paths = etcd.write(2);
    let log = paths.member().join("log");
    for left in [paths.member().join("import.tmp"), log.join("import"), log.join("import.tmp")] {
        fs::create_dir_all(&left).expect("a directory");
        fs::write(left.join("half"), "").expect("written");
    }
    import(&paths);
    assert_eq!(keys(&open(&paths).0), ["a=logged@2"]);
}

#[test]
fn data_of_a_newer_etcd_are_refused_by_name() {
    let mut etcd = EtcdBuilder::bootstrapped();
    etcd.set("meta", b"storageVersion", b"3.8.0");
    let error = find(&etcd.write(1)).expect_err("too new").to_string();
    assert!(error.contains("etcd 3.8"), "{error}");
}

#[test]
fn a_newer_etcd_is_refused_if_only_its_log_has_its_version() {
    let mut etcd = EtcdBuilder::bootstrapped();
    let set = etcd_proto::membershippb::ClusterVersionSetRequest { ver: "3.8.0".to_owned() };
    let request = InternalRaftRequest { cluster_version_set: Some(set), ..Default::default() };
    etcd.append(EntryType::EntryNormal, request.encode_to_vec());
    let paths = etcd.write(2);
    let found = find(&paths).expect("readable").expect("there are data");
    let error = found.import().expect_err("too new").to_string();
    assert!(error.contains("etcd 3.8"), "{error}");
    assert!(paths.etcd_snap().join("db").exists() && !paths.state().exists());
}
