//! An operator's steps in a move between etcd and this server. A release of `None` is this server.
//! Each function panics if its step has another outcome.

use crate::process::{built_program, command_without_etcd_env};
use crate::wait::PATIENCE;
use crate::{Client, Fixture, Member, Release};
use std::process::Command;

/// A lone member that elects itself soon.
pub fn lone_member(fixture: &Fixture) -> Member {
    fixture.member(&["--heartbeat-interval=20", "--election-timeout=100"])
}

/// Gives the member a `--wal-dir` beside its data directory.
pub fn add_wal_dir(member: &mut Member) {
    member.set_flag("--wal-dir", &member.data_dir.with_extension("wal").to_string_lossy());
}

/// Removes `member/snap`, which keeps etcd from starting on the member's directory.
pub fn remove_guard(member: &Member) {
    succeed(Command::new("rm").arg("-rf").arg(member.data_dir.join("member/snap")));
}

/// Starts a server on the member's directories, and waits until it has applied its log and has a
/// cluster version.
#[track_caller]
pub fn serve(member: &mut Member, release: Option<Release>) -> Client {
    member.program = release.map(Release::server);
    let client = member.start_serving();
    crate::wait::eventually("a cluster version", || {
        let version = crate::clients::http_client::request(
            "GET",
            &format!("{}/version", member.client_url),
            &[],
        );
        (!version?.body.contains("not_decided")).then_some(())
    });
    client
}

/// Starts a server, which must log `reason` and exit.
#[track_caller]
pub fn assert_refuses(member: &mut Member, release: Option<Release>, reason: &str) {
    member.program = release.map(Release::server);
    member.start();
    let mut process = member.take_process();
    assert_eq!(process.find_line("ready to serve client requests", PATIENCE), None);
    assert!(!process.wait_for_exit().success());
    process.wait_for_line(reason);
}

/// This project's `etcdutl` with these words.
pub fn command(words: &str) -> Command {
    let mut command = command_without_etcd_env(built_program("etcdutl"));
    command.args(words.split(' '));
    command
}

/// Like [`command`], with the member's `--data-dir` and `--wal-dir`.
pub fn etcdutl(words: &str, member: &Member) -> Command {
    let mut command = command(words);
    command.args(member.arguments.iter().filter(|flag| flag.contains("-dir=")));
    command
}

/// Like [`etcdutl`], with the flags that bootstrap the member too.
pub fn bootstrap(words: &str, member: &Member) -> Command {
    let mut command = etcdutl(words, member);
    command.args(["--name", &member.name]);
    command.args(member.arguments.iter().filter(|flag| flag.starts_with("--initial-")));
    command
}

/// Returns the output of a command.
#[track_caller]
pub fn succeed(command: &mut Command) -> String {
    let output = command.output().expect("it can be run");
    assert!(output.status.success(), "{command:?}: {output:?}");
    String::from_utf8_lossy(&output.stdout).into_owned()
}

/// Runs a command, which must fail with `reason`.
#[track_caller]
pub fn assert_fails(command: &mut Command, reason: &str) {
    let output = command.output().expect("it can be run");
    let has_reason = String::from_utf8_lossy(&output.stderr).contains(reason);
    assert!(!output.status.success() && has_reason, "{command:?} without {reason:?}: {output:?}");
}

/// Lists the name, owner, size and time of change of all in the member's data directory.
pub fn listing(member: &Member) -> String {
    succeed(Command::new("find").arg(&member.data_dir).args(["-printf", "%p %U %s %C@\n"]))
}
