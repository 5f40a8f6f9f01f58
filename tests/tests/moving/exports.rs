//! `etcdutl export` for members with a `--wal-dir`, which etcd empties if it has no WAL.

use super::kills::Kills;
use etcd_tests::Release::{V3_4, V3_7};
use etcd_tests::operator::{
    add_wal_dir, assert_fails, assert_refuses, command, etcdutl, lone_member, serve, succeed,
};
use etcd_tests::{Cluster, ClusterConfig, Contents, Fixture, Member};
use std::path::PathBuf;
use std::process::Command;

/// A stopped member with a key from etcd 3.4, and one from this server.
fn moved_member(fixture: &Fixture) -> Member {
    let mut member = lone_member(fixture);
    add_wal_dir(&mut member);
    for (key, release) in [("k1", Some(V3_4)), ("k2", None)] {
        serve(&mut member, release).put(key, "v").expect("a put");
        member.kill();
    }
    member
}

fn export(member: &Member, name: &str) -> (Command, PathBuf) {
    let (mut export, to) = (etcdutl("export", member), member.data_dir.with_file_name(name));
    export.arg("--to").arg(&to);
    (export, to)
}

/// The checksums of this server's log and of etcd's original one.
fn earlier_logs(member: &Member) -> String {
    let mut shell = Command::new("sh");
    shell.args(["-c", "find . -name '*.segment' -o -name '*.etcd' | sort | xargs -r cksum"]);
    let logs = succeed(shell.current_dir(member.flag("--wal-dir")));
    assert!(logs.contains(".segment"), "{logs}");
    logs
}

#[test]
fn the_source_starts_and_is_exported_again_until_etcd_has_used_their_wal_dir() {
    let fixture = Fixture::new();
    let mut member = moved_member(&fixture);
    let source = member.data_dir.clone();
    let (mut first, stale) = export(&member, "stale");
    succeed(&mut first);
    serve(&mut member, None).put("k3", "v").expect("a put");
    member.kill();
    let (logs, (mut second, back)) = (earlier_logs(&member), export(&member, "back"));

    let kills = Kills::build(&fixture);
    let status = export(&member, "back").0.envs(kills.after_rename(1)).status().expect("it runs");
    assert_eq!(status.code(), None);
    member.set_data_dir(stale);
    assert_refuses(&mut member, Some(V3_4), "WAL");
    succeed(&mut second);
    assert_refuses(&mut member, Some(V3_4), "");
    member.set_data_dir(back);
    assert_eq!(serve(&mut member, Some(V3_4)).get_prefix("k").expect("a range").len(), 3);
    member.kill();
    assert_eq!(earlier_logs(&member), logs);

    member.set_data_dir(source);
    assert_refuses(&mut member, None, "may have newer data");
    assert_fails(&mut export(&member, "again").0, "may have newer data");
    assert_fails(&mut etcdutl("rollback", &member), "may have newer data");
}

#[test]
fn an_export_with_member_changes_no_wal_dir_and_starts_only_once_it_is_finished() {
    for release in [V3_4, V3_7] {
        let mut cluster = Cluster::prepare(&ClusterConfig::loopback(2).default_timeouts());
        cluster.members.iter_mut().for_each(add_wal_dir);
        cluster.start_all();
        let revision = cluster.members[0].client().put("k", "v").expect("a put");
        cluster.members.iter_mut().for_each(Member::kill);
        let wal_files = || {
            succeed(Command::new("find").arg(cluster.home.path()).args(["-path", "*.wal/*.wal"]))
        };
        let version = if release == V3_4 { "--target-version=3.4" } else { "--target-version=3.7" };
        let exports = cluster.members.iter().map(|member| {
            let (mut export, to) = export(&cluster.members[0], &format!("{}.back", member.name));
            assert!(succeed(export.args(["--member", &member.name, version])).contains("rollback"));
            to
        });
        let exports: Vec<_> = exports.collect();
        assert_eq!(wal_files(), "");

        let logs: Vec<_> = cluster.members.iter().map(earlier_logs).collect();
        for (member, to) in cluster.members.iter_mut().zip(exports) {
            member.set_data_dir(to);
            assert_refuses(member, None, "etcdutl rollback");
            assert_refuses(member, Some(release), "member");
            assert_fails(
                command("rollback --data-dir").arg(&member.data_dir),
                "give the --wal-dir",
            );
        }
        let [first, second] = &cluster.members[..] else { panic!("there are two") };
        succeed(&mut etcdutl("rollback", first));
        let mut mistaken = etcdutl("rollback", second);
        assert_fails(mistaken.args(["--wal-dir", first.flag("--wal-dir")]), "another member");
        assert!(succeed(&mut etcdutl("rollback", second)).contains("start etcd"));
        assert!(succeed(&mut etcdutl("rollback", second)).contains("nothing was changed"));
        cluster.start_all();
        Contents::of(&cluster, revision);
        assert_eq!(cluster.members[1].client().get_prefix("k").expect("a range").len(), 1);
        assert_eq!(cluster.members.iter().map(earlier_logs).collect::<Vec<_>>(), logs);
    }
}

#[test]
fn an_export_moves_to_a_host_with_a_wal_dir_or_without_one() {
    let fixture = Fixture::new();
    let mut member = moved_member(&fixture);
    let (mut command, back) = export(&member, "back");
    succeed(command.args(["--member", &member.name]));
    member.set_data_dir(back.clone());
    member.set_flag("--wal-dir", &back.join("member/wal").to_string_lossy());
    succeed(&mut etcdutl("rollback", &member));
    member.set_flag("--wal-dir", &fixture.home().join("elsewhere").to_string_lossy());
    assert!(succeed(&mut etcdutl("rollback", &member)).contains("the export is finished"));
    assert!(fixture.home().join("elsewhere").is_dir());
    assert_eq!(serve(&mut member, Some(V3_4)).get_prefix("k").expect("a range").len(), 2);
}
