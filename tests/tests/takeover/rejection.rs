//! Checks that the server under test rejects a data directory and leaves it unchanged.

use etcd_tests::Cluster;
use etcd_tests::process::server_is_ours;
use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

/// Starts the server under test in place of a cluster's only member. It must fail, log `expected`,
/// and change no file.
#[track_caller]
pub(crate) fn check(cluster: &mut Cluster, expected: &str) {
    let member = &mut cluster.members[0];
    let before = files(&member.data_dir);
    member.program = None;
    member.start();
    let mut process = member.take_process();
    let status = process.wait_for_exit();
    assert!(!status.success(), "the server exited successfully in spite of {expected:?}");
    if server_is_ours() {
        let message = process.lines().join("\n");
        assert!(message.contains(expected), "{expected:?} is not logged: {message}");
        assert!(files(&member.data_dir) == before, "files changed in spite of {expected:?}");
    }
}

/// Returns all files under `directory` with their contents. Directories have empty contents.
pub(crate) fn files(directory: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let mut files = BTreeMap::from([(directory.to_owned(), Vec::new())]);
    for entry in fs::read_dir(directory).expect("a directory") {
        let path = entry.expect("an entry").path();
        if path.is_dir() {
            files.extend(self::files(&path));
        } else {
            let bytes = fs::read(&path).expect("a file");
            files.insert(path, bytes);
        }
    }
    files
}
