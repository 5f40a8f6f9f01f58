//! A damaged data directory is rejected: the error names the file, and nothing is changed.

use super::source_cluster::{self, ClusterSpec};
use super::{rejection, successor};
use etcd_tests::{Cluster, Release, Signal};
use std::fs;

const WAL: &str = "member/wal/0000000000000000-0000000000000000.wal";
const DATABASE: &str = "member/snap/db";

/// bbolt's page size. The first two pages are the meta pages.
const PAGE: usize = 4096;

#[test]
fn a_damaged_log_or_database_is_reported_by_name_and_left_unchanged() {
    let mut cluster = source_cluster::start(&ClusterSpec::new(Release::V3_7, 1));
    let client = cluster.members[0].client();
    client.put("k", "something that is found in the log").expect("a put");
    drop(client);
    cluster.members[0].stop(Signal::KILL);

    check(&mut cluster, WAL, |log| {
        let value = b"found in the log";
        let found = log.windows(value.len()).position(|bytes| bytes == value);
        log[found.expect("the put")] ^= 1;
    });
    // Corrupt both meta pages, a few bytes after their headers.
    check(&mut cluster, DATABASE, |pages| {
        pages[64] ^= 1;
        pages[PAGE + 64] ^= 1;
    });
    check(&mut cluster, DATABASE, |pages| pages.truncate(2 * PAGE));

    // etcd can still start on the directory.
    let member = &mut cluster.members[0];
    member.program = Some(Release::V3_7.server());
    member.start();
    member.wait_until_ready();
    member.stop(Signal::KILL);
    successor::start(&mut cluster, Release::V3_7);
    let kept = cluster.members[0].client().get_prefix("k").expect("it serves");
    assert_eq!(kept.len(), 1, "the repaired directory must have the key");
}

/// Damages a file, checks that the server rejects it, and restores the file.
fn check(cluster: &mut Cluster, file: &str, damage: impl FnOnce(&mut Vec<u8>)) {
    let path = cluster.members[0].data_dir.join(file);
    let intact = fs::read(&path).expect("a file");
    let mut damaged = intact.clone();
    damage(&mut damaged);
    fs::write(&path, damaged).expect("written");
    rejection::check(cluster, &path.to_string_lossy());
    fs::write(&path, intact).expect("written");
}
