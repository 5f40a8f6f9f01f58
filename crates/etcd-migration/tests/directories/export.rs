//! Tests of the export to an etcd data directory.

use std::fs;

use etcd_membership::MemberId;
use etcd_migration::{DataPaths, export};
use etcd_proto::raftpb::ConfChangeType;
use etcd_raft::Position;
use etcd_storage::{Log, LogOptions};

use crate::etcd_builder::{CLUSTER, EtcdBuilder, MEMBER, TERM, import, keys, member, open};

const OTHER: u64 = 0x12;

/// A member of a cluster of two, imported, with entries that it has not applied.
fn imported() -> (EtcdBuilder, DataPaths) {
    let mut etcd = EtcdBuilder::bootstrapped();
    etcd.change(ConfChangeType::ConfChangeAddNode, OTHER, &member(OTHER, "http://b:1"));
    etcd.applied(2);
    etcd.key(2, "a");
    etcd.put("b");
    etcd.put("c");
    let paths = etcd.write(3);
    import(&paths);
    (etcd, paths)
}

#[test]
fn export_includes_unapplied_entries_and_keeps_the_source() {
    let (_etcd, paths) = imported();
    let target = tempfile::tempdir().expect("a temporary directory");
    let target = DataPaths { data_dir: target.path().join("etcd"), wal_dir: None };
    let exported = export(&paths, &target.data_dir, None).expect("exported");
    assert_eq!(exported.position, Position { term: TERM, index: 4 });
    assert!(!paths.member().join("export.tmp").exists());
    for (paths, snap) in [(&paths, "snap.etcd"), (&target, "snap")] {
        assert!(paths.member().join(snap).exists());
    }
    import(&target);
    for paths in [paths, target] {
        let (views, position, identity) = open(&paths);
        assert_eq!(keys(&views), ["a=stored@2", "b=logged@3", "c=logged@4"]);
        assert_eq!(position, Position { term: TERM, index: 4 });
        assert_eq!((identity.member.0, identity.cluster.0), (MEMBER, CLUSTER));
        assert_eq!(views.cluster().members.len(), 2);
    }
}

#[test]
fn data_can_be_exported_for_another_member() {
    let (_etcd, paths) = imported();
    let target = tempfile::tempdir().expect("a temporary directory");
    let target = DataPaths { data_dir: target.path().join("etcd"), wal_dir: None };
    let error = export(&paths, &target.data_dir, Some("nobody")).expect_err("not a member");
    assert!(error.to_string().contains("1111"), "{error}");
    assert!(!target.data_dir.exists(), "nothing is left");
    let exported = export(&paths, &target.data_dir, Some("12")).expect("exported");
    assert_eq!(exported.identity.member, MemberId(OTHER));
    import(&target);
    assert_eq!(open(&target).2, exported.identity);
}

#[test]
fn a_non_empty_target_is_rejected() {
    let (_etcd, paths) = imported();
    let target = tempfile::tempdir().expect("a temporary directory");
    fs::write(target.path().join("mine"), "").expect("written");
    assert!(
        export(&paths, target.path(), None).expect_err("not empty").to_string().contains("empty")
    );
    assert_eq!(fs::read_dir(target.path()).expect("readable").count(), 1);
}

#[test]
fn a_member_that_knows_that_it_lacks_writes_is_not_exported() {
    let (_etcd, paths) = imported();
    let log = Log::open(&paths.log(), &LogOptions::default()).expect("the log");
    log.write(etcd_raft::mark_rejoining(&[])).expect("written");
    drop(log);
    let target = tempfile::tempdir().expect("a temporary directory");
    for member in [None, Some("12")] {
        let error = export(&paths, target.path(), member).expect_err("it has lost data");
        assert!(error.to_string().contains("from another member"), "{error}");
    }
}
