//! Takeover of a data directory whose subdirectories are mount points.

use super::source_cluster::{self, ClusterSpec};
use super::successor;
use etcd_tests::{Release, Signal, operator};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

/// A bind mount that is unmounted on drop.
pub(crate) struct Mount(PathBuf);

impl Mount {
    /// Moves the contents of `directory` to `backing`, and mounts that on `directory`.
    pub(crate) fn bind(directory: &Path, backing: &Path) -> Mount {
        fs::rename(directory, backing).expect("both are on one disk");
        fs::create_dir(directory).expect("a directory");
        run(Command::new("mount").arg("--bind").args([backing, directory]));
        Mount(directory.to_owned())
    }
}

impl Drop for Mount {
    fn drop(&mut self) {
        run(Command::new("umount").arg("--lazy").arg(&self.0));
    }
}

#[test]
fn directories_that_cannot_be_renamed_are_taken_over() {
    let mut cluster = source_cluster::start(&ClusterSpec::new(Release::V3_7, 1));
    cluster.members[0].client().put("k", "v").expect("a put");
    cluster.members[0].stop(Signal::KILL);
    let member = cluster.members[0].data_dir.join("member");
    let backing = |name| cluster.home.path().join(name);
    let mounts = ["snap", "wal"].map(|name| Mount::bind(&member.join(name), &backing(name)));
    for _ in 0..2 {
        successor::start(&mut cluster, Release::V3_7);
        assert_eq!(cluster.members[0].client().get_prefix("k").expect("it serves").len(), 1);
        cluster.members[0].stop(Signal::KILL);
    }
    let member = &mut cluster.members[0];
    for flags in [&["--target-version=3.7"], &["--to-original"]] {
        if !etcd_tests::process::server_is_ours() {
            break;
        }
        operator::assert_refuses(member, Some(Release::V3_7), "snap/db");
        operator::succeed(operator::etcdutl("rollback", member).args(flags));
        for release in [Some(Release::V3_7), None] {
            assert_eq!(
                operator::serve(member, release).get_prefix("k").expect("it serves").len(),
                1
            );
            member.kill();
        }
    }
    drop(mounts);
}

fn run(command: &mut Command) {
    let status = command.status().expect("it is installed");
    assert!(status.success(), "{command:?}: {status}");
}
