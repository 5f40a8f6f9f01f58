//! Tests that a log is not read while a member has locked it.

use std::fs::OpenOptions;
use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::path::Path;
use std::process::{Command, Stdio};

use etcd_proto::walpb::Snapshot;
use etcd_wal::{Error, Metadata, Wal, WalWriter};
use rustix::fs::{FlockOperation, fcntl_lock};

/// The environment variable that passes the file to the child process which acts as the member.
const LOCKED_FILE: &str = "ETCD_WAL_TEST_LOCKED_FILE";
const LOCKED: &str = "locked";

/// Holds a segment's lock as etcd does, until stdin is closed.
fn hold_lock(file: &Path) {
    let file = OpenOptions::new().write(true).open(file).expect("it exists");
    fcntl_lock(&file, FlockOperation::NonBlockingLockExclusive).expect("the file is not locked");
    writeln!(std::io::stdout(), "\n{LOCKED}").expect("stdout is open");
    std::io::stdin().read_to_end(&mut Vec::new()).expect("stdin is readable");
}

#[test]
fn a_locked_log_is_not_read() {
    if let Some(file) = std::env::var_os(LOCKED_FILE) {
        return hold_lock(file.as_ref());
    }
    let parent = tempfile::tempdir().expect("a temporary directory");
    let directory = parent.path().join("wal");
    let metadata = Metadata { node_id: 1, cluster_id: 2 };
    let mut writer = WalWriter::create(&directory, metadata).expect("it is new");
    writer.snapshot(&Snapshot::default()).expect("the write succeeds");
    writer.finish().expect("the data are valid");

    let segment = directory.join("0000000000000000-0000000000000000.wal");
    let mut member = Command::new(std::env::current_exe().expect("this test has a file"))
        .args(["--exact", "a_locked_log_is_not_read", "--nocapture"])
        .env(LOCKED_FILE, &segment)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .expect("this test runs once more");
    let output = BufReader::new(member.stdout.take().expect("it is piped"));
    let mut lines = output.lines().map_while(Result::ok);
    assert!(lines.any(|line| line == LOCKED), "it ended before it had the lock");
    match Wal::open(&directory) {
        Err(Error::InUse { file }) => assert_eq!(file, segment),
        outcome => panic!("{outcome:?} while a member runs"),
    }
    drop(member.stdin.take());
    assert!(member.wait().expect("it was started").success());
    Wal::open(&directory).expect("the lock is released");
}
