//! Each command is killed before and after each of its renames, and then repeated.

use super::steps::{hash, keys, on, put};
use crate::moving::kills::Kills;
use etcd_tests::operator::{assert_refuses, succeed};
use etcd_tests::process::server_is_ours;
use etcd_tests::{Cluster, ClusterConfig, Member, Signal, SmallDisk};
use std::os::unix::process::ExitStatusExt as _;
use std::path::Path;
use std::process::Command;

#[derive(Clone, Copy, PartialEq)]
enum Layout {
    Plain,
    /// `member` is a link, and the `--wal-dir` is a mount point.
    Scattered,
}

/// Runs a script in the cluster's directory, which has `data`, `linked` and `wal`.
fn shell(home: &Path, script: &str) {
    succeed(Command::new("sh").args(["-ec", script]).current_dir(home));
}

/// The first of two members has `k1`, which is in `snapshot.db`, and `k2`. `check` gets it after each repetition.
fn kill_at_each_step(
    layout: Layout,
    words: impl Fn(&Member) -> String,
    check: impl Fn(&mut Member),
) {
    if !server_is_ours() {
        return;
    }
    let config =
        ClusterConfig::loopback(2).flag("--heartbeat-interval=20").flag("--election-timeout=200");
    let mut cluster = Cluster::prepare(&config);
    let home = cluster.home.path().to_owned();
    let _disk = SmallDisk::mount(home.join("wal"), 400);
    shell(&home, "mkdir data linked");
    cluster.members[0].set_data_dir(home.join("data"));
    if layout == Layout::Scattered {
        shell(&home, "ln -s ../linked data/member");
        cluster.members[0].set_flag("--wal-dir", &home.join("wal").to_string_lossy());
    }
    cluster.start_all();
    put(&cluster.members[0], "k1");
    cluster.members[0].client().save_snapshot(&home.join("snapshot.db")).expect("a snapshot");
    put(&cluster.members[0], "k2");
    cluster.members.iter_mut().for_each(|member| member.stop(Signal::KILL));
    shell(&home, "mkdir saved; cp -a data linked wal saved");
    if layout == Layout::Scattered {
        shell(&home, "ln -s ../wal saved/linked/log");
    }
    let original = hash(&home.join("saved/data"));
    let kept_in = home.join(if layout == Layout::Plain { "data" } else { "linked" });

    let member = &mut cluster.members[0];
    let kills = Kills::build_in(&home);
    let steps = (1..).flat_map(|step| [kills.before_rename(step), kills.after_rename(step)]);
    let mut refusals = 0;
    for kill in steps {
        let status = on(member, &words(member))
            .current_dir(&home)
            .envs(kill)
            .output()
            .expect("it runs")
            .status;
        assert!(status.success() || status.signal() == Some(9), "{status}");
        if kept_in.join("recovery.committed").exists() {
            assert_refuses(member, None, "`etcdutl member` has not finished");
            refusals += 1;
        }
        succeed(on(member, &words(member)).current_dir(&home));
        assert_eq!(hash(&kept_in.join("replaced-1")), original);
        check(member);
        assert_eq!(home.join("data/member").is_symlink(), layout == Layout::Scattered);
        if status.success() {
            break;
        }
        shell(
            &home,
            "rm -rf data linked wal/*; cp -a saved/data saved/linked saved/wal .; rm -f linked/log",
        );
    }
    assert!(refusals >= 8, "{refusals}");
}

fn serves(member: &mut Member, expected: &str) {
    assert_eq!(keys(&member.start_serving()), expected);
    put(member, "alone");
    member.stop(Signal::KILL);
}

fn restore(layout: Layout) {
    let words =
        |it: &Member| format!("restore snapshot.db --initial-cluster={}={}", it.name, it.peer_url);
    kill_at_each_step(layout, words, |member| serves(member, "k1"));
}

fn force(layout: Layout) {
    kill_at_each_step(layout, |_| "force-new-cluster".to_owned(), |member| serves(member, "k1 k2"));
}

fn empty(layout: Layout) {
    kill_at_each_step(
        layout,
        |_| "empty".to_owned(),
        |member| assert_refuses(member, None, "was emptied"),
    );
}

#[test]
fn a_restore_loses_nothing() {
    [Layout::Plain, Layout::Scattered].into_iter().for_each(restore);
}

#[test]
fn forcing_a_new_cluster_loses_nothing() {
    [Layout::Plain, Layout::Scattered].into_iter().for_each(force);
}

#[test]
fn emptying_loses_nothing() {
    [Layout::Plain, Layout::Scattered].into_iter().for_each(empty);
}
