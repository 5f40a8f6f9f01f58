//! A restore ends the watch streams behind the gRPC proxy, as it ends those at a member. A restart does not.

use super::setup::{grpc_proxy, single};
use super::watch_stream::WatchStream;
use etcd_tests::process::{built_program, command_without_etcd_env};
use etcd_tests::{Member, Signal};
use std::path::Path;
use tonic::Code;

#[test]
fn a_lower_revision_ends_the_streams() {
    check_restore(SnapshotAge::BeforeTheEvents, None);
}

#[test]
fn another_cluster_id_ends_the_streams() {
    check_restore(SnapshotAge::AfterTheEvents, Some("another"));
}

#[derive(PartialEq)]
enum SnapshotAge {
    BeforeTheEvents,
    AfterTheEvents,
}

fn check_restore(age: SnapshotAge, new_token: Option<&str>) {
    let mut cluster = single();
    let proxy = grpc_proxy(&cluster, &[]);
    let snapshot = cluster.home.path().join("snapshot.db");
    let member = &mut cluster.members[0];
    let mut early = WatchStream::open(&proxy, &[]);
    let cluster_id = early.create("k", 0).header.expect("a header").cluster_id;
    member.client().save_snapshot(&snapshot).expect("a snapshot");
    member.stop(Signal::TERM);
    let revision = member.start_serving().put("k", "old").expect("a put");
    assert_eq!(early.revisions_until(revision), [revision], "a restart ends no stream");
    // This one has had no event, but starts after a revision that the snapshot may lack.
    let mut quiet = WatchStream::open(&proxy, &[]);
    assert!(!quiet.create("quiet", 0).canceled);
    if age == SnapshotAge::AfterTheEvents {
        member.client().save_snapshot(&snapshot).expect("a snapshot");
    }

    restore(member, &snapshot, new_token);
    let client = member.start_serving();
    let mut direct = WatchStream::open(member, &[]);
    let new_id = direct.create("k", 0).header.expect("a header").cluster_id;
    assert_eq!(new_id == cluster_id, new_token.is_none());
    for mut stream in [early, quiet] {
        let status = stream.next().expect_err("the stream ends");
        assert_eq!(status.code(), Code::Unavailable);
        assert!(status.message().contains("restored"), "{status}");
    }
    let mut resumed = WatchStream::open(&proxy, &[]);
    assert!(!resumed.create("k", 0).canceled);
    let revision = client.put("k", "new").expect("a put");
    assert_eq!(resumed.revisions_until(revision), [revision]);
}

/// Replaces the data of a lone member, without a bump of the revision.
fn restore(member: &mut Member, snapshot: &Path, new_token: Option<&str>) {
    member.stop(Signal::KILL);
    member.delete_data();
    if let Some(token) = new_token {
        member.set_flag("--initial-cluster-token", token);
    }
    let mut command = command_without_etcd_env(built_program("etcdutl"));
    command.args(["snapshot", "restore"]).arg(snapshot);
    command.args(["--name", &member.name]).arg("--data-dir").arg(&member.data_dir);
    for flag in ["--initial-cluster", "--initial-cluster-token", "--initial-advertise-peer-urls"] {
        command.args([flag, member.flag(flag)]);
    }
    let output = command.output().expect("it can be run");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
}
