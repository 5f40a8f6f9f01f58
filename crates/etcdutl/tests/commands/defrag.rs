//! Tests that `defrag` replaces the database safely.

use std::fs::{self, File, Permissions};
use std::os::unix::fs::PermissionsExt as _;

use etcd_bolt::BoltReader;

use crate::program::{fixture_dir, restore_two, succeed};

#[test]
fn defrag_keeps_the_contents_and_the_file_mode() {
    let directory = fixture_dir();
    restore_two(directory.path(), "");
    let snap = directory.path().join("d/member/snap");
    let database = snap.join("db");
    fs::set_permissions(&database, Permissions::from_mode(0o660)).expect("the mode is set");
    fs::write(snap.join("db.tmp.1"), "of a defragmentation that was killed").expect("a file");
    let status = || succeed(directory.path(), "snapshot status d/member/snap/db");
    let before = status();
    assert_eq!(succeed(directory.path(), "defrag --data-dir d"), "");
    assert_eq!(status(), before);
    let mode = fs::metadata(&database).expect("it exists").permissions().mode();
    assert_eq!(mode & 0o777, 0o660);
    let names = fs::read_dir(snap).expect("it exists");
    assert_eq!(names.count(), 2, "the database and the snapshot file");
}

/// An etcd opens the file first and then waits for its lock.
#[test]
fn a_process_that_opened_the_old_database_cannot_use_it() {
    let directory = fixture_dir();
    restore_two(directory.path(), "");
    let database = directory.path().join("d/member/snap/db");
    let waiting = File::open(&database).expect("it exists");
    succeed(directory.path(), "defrag --data-dir d");
    BoltReader::of(waiting).expect_err("the unlinked file is invalidated");

    let copy = directory.path().join("copy.db");
    fs::hard_link(&database, &copy).expect("the same disk");
    succeed(directory.path(), "defrag --data-dir d");
    BoltReader::open(&copy).expect("a linked file stays valid");
}
