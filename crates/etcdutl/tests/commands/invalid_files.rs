//! Tests that corrupt or locked files are rejected with their path, and that no data are written.

use std::fs::{self, File};
use std::io::Cursor;
use std::path::Path;

use etcd_bolt::{Layout, PAGE_SIZE};
use sha2::{Digest as _, Sha256};

use crate::program::{assert_fails, etcdutl, fixture_dir, restore_two, succeed};

/// No server starts in a data directory whose `member` is a file.
#[track_caller]
fn assert_only_guard(data_dir: &Path) {
    assert!(data_dir.join("member").is_file());
    assert_eq!(fs::read_dir(data_dir).expect("a directory").count(), 1);
}

#[test]
fn a_damaged_snapshot_leaves_a_directory_that_only_another_restore_takes() {
    let directory = fixture_dir();
    let check = |args: &str, reason: &str| {
        assert_fails(
            directory.path(),
            &format!("snapshot restore {args} --data-dir new/d"),
            reason,
        );
        assert_only_guard(&directory.path().join("new/d"));
        succeed(directory.path(), "snapshot restore new.db --data-dir new/d");
        fs::remove_dir_all(directory.path().join("new")).expect("a directory");
    };
    check("changed.db", "changed.db is damaged or truncated");
    check("cut.db", "snapshot missing hash but --skip-hash-check=false");
    check("cut.db --skip-hash-check", "cut.db: ");
    check("text.db --skip-hash-check", "text.db: not a bbolt file");
    check("empty.db --skip-hash-check", "empty.db: not a bbolt file");
    check("new.db --bump-revision 9223372036854775807 --mark-compacted", "new.db: its revision 8");
    let args = "snapshot restore missing.db --data-dir new/d";
    assert_fails(directory.path(), args, "open missing.db: no such file or directory");
    assert!(!directory.path().join("new").exists());
}

#[test]
fn status_and_hashkv_reject_damaged_files() {
    let directory = fixture_dir();
    for name in ["cut.db", "text.db", "empty.db", "."] {
        for command in ["snapshot status", "hashkv"] {
            assert_fails(
                directory.path(),
                &format!("{command} {name}"),
                &format!("Error: {name}: "),
            );
        }
    }
}

#[test]
fn a_database_that_a_member_uses_is_left_alone() {
    let directory = fixture_dir();
    restore_two(directory.path(), "");
    let database = directory.path().join("d/member/snap/db");
    let member = File::open(&database).expect("it exists");
    member.lock().expect("it is not locked");
    let before = fs::read(&database).expect("it can be read");
    for args in [
        "defrag --data-dir d",
        "migrate --data-dir d --target-version 3.6",
        "hashkv d/member/snap/db",
        "snapshot status d",
        "snapshot restore d/member/snap/db --skip-hash-check --data-dir new",
    ] {
        let reason = "d/member/snap/db is in use by a running etcd";
        assert_fails(directory.path(), &format!("{args} --timeout 1ms"), reason);
    }
    assert_eq!(fs::read(&database).expect("it can be read"), before);
    assert_only_guard(&directory.path().join("new"));
}

/// etcd gives a right digest to the snapshot of a damaged database.
#[test]
fn a_damaged_page_under_a_right_digest_is_neither_advised_nor_restored() {
    let mut bytes = Cursor::new(Vec::new());
    Layout::write_unmeasured(&mut bytes, |writer| {
        writer.bucket(b"key")?;
        (2..1000_u64).try_for_each(|main| {
            writer.pair(&[&main.to_be_bytes()[..], b"_", &[0; 8]].concat(), b"\x0a\x01k")
        })
    })
    .expect("the keys are in order");
    let mut bytes = bytes.into_inner();
    bytes[3 * PAGE_SIZE..4 * PAGE_SIZE].fill(0);
    bytes.extend(Sha256::digest(&bytes));
    let directory = tempfile::tempdir().expect("a temporary directory");
    fs::write(directory.path().join("gap.db"), bytes).expect("the write succeeds");

    let compared = etcdutl(directory.path(), "compare gap.db");
    assert!(!compared.status.success());
    assert!(String::from_utf8_lossy(&compared.stderr).contains("gap.db: page 3 is damaged"));
    assert_fails(
        directory.path(),
        "snapshot restore gap.db --data-dir d",
        "gap.db: page 3 is damaged",
    );
    assert_only_guard(&directory.path().join("d"));
}
