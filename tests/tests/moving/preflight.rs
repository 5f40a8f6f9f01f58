//! `etcdutl preflight` beside a running etcd.

use etcd_tests::operator::{assert_fails, command, listing, lone_member, serve, succeed};
use etcd_tests::random::usual_or_full;
use etcd_tests::{Cluster, ClusterConfig, Fixture, Release};
use std::process::Command;

#[test]
fn an_etcd_3_4_that_has_had_no_write_passes() {
    let fixture = Fixture::new();
    let mut member = lone_member(&fixture);
    serve(&mut member, Some(Release::V3_4));
    let report = succeed(command("preflight --").args(&member.arguments));
    assert!(report.contains("as stored"), "{report}");
}

#[test]
fn it_changes_nothing_and_names_each_obstacle() {
    let mut cluster = Cluster::prepare(&ClusterConfig::loopback(1).tls());
    let member = &mut cluster.members[0];
    let (release, version) = usual_or_full((Release::V3_7, "3.7.0"), (Release::V3_5, "3.5.0"));
    serve(member, Some(release)).defragment().expect("the database is written");
    member.process().pause();
    let before = listing(member);
    let preflight = || {
        let mut command = command("preflight --");
        command.args(&member.arguments);
        command
    };
    let report = succeed(preflight().arg("--max-wals=9"));
    for part in [&format!("cluster version {version}"), "valid until", "max-wals", "takes about"] {
        assert!(report.contains(part), "{part}: {report}");
    }
    for (flag, subject) in [
        ("--enable-v2", "flags"),
        ("--data-dir=missing", "data"),
        ("--wal-dir=missing", "data"),
        ("--peer-key-file=/dev/null", "peer certificates"),
        ("--auth-token=jwt,sign-method=RS256,priv-key=/dev/null", "tokens"),
    ] {
        assert_fails(preflight().arg(flag), &format!("FAIL  {subject}"));
    }
    assert_eq!(listing(member), before);

    let script = r#"mkdir small; mount -t tmpfs -o size=100m tmpfs small; cp -r --sparse=always "$2/member" small
        "$1" preflight -- --data-dir small"#;
    let mut shell = Command::new("unshare");
    shell.args(["--mount", "sh", "-ec", script, "sh"]).arg(preflight().get_program());
    assert_fails(shell.arg(&member.data_dir).current_dir(cluster.home.path()), "FAIL  free space");
}
