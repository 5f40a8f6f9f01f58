//! `--dev`: a throwaway member that prints its URL, and leaves nothing behind.

use std::fs;
use std::io::{BufRead as _, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use etcd_tests::process::{
    command_without_etcd_env, kill_on_parent_exit, server_is_ours, server_program,
};
use etcd_tests::wait::eventually;
use etcd_tests::{Client, Fixture, Signal};
use rustix::process::{Pid, kill_process};

/// A member that serves. It ends with the test's thread.
struct Dev {
    child: Child,
    url: String,
}

impl Dev {
    fn start(mut command: Command) -> Dev {
        let mut child =
            command.stdout(Stdio::piped()).stderr(Stdio::null()).spawn().expect("it starts");
        let output = BufReader::new(child.stdout.take().expect("the stream is piped"));
        Dev { child, url: output.lines().next().expect("a first line").expect("text") }
    }

    fn stop(mut self, signal: Signal) {
        kill_process(Pid::from_child(&self.child), signal).expect("it runs");
        self.child.wait().expect("it ends");
    }

    fn assert_serves_and_advertises(&self) {
        assert!(self.url.starts_with("http://127.0.0.1:"), "{}", self.url);
        let client = Client::new(&self.url);
        assert_eq!(client.put("key", "value").expect("a put"), 2);
        assert_eq!(client.members().expect("a list").members[0].client_urls, [self.url.as_str()]);
    }
}

/// `home` is both its working directory and its temporary one.
fn command(home: &Path, flags: &[&str]) -> Command {
    let mut command = command_without_etcd_env(server_program());
    command.arg("--dev").args(flags).env("TMPDIR", home).current_dir(home);
    kill_on_parent_exit(&command)
}

fn entries(home: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(home).expect("a directory").flatten();
    let mut paths: Vec<_> = entries.map(|entry| entry.path()).collect();
    paths.sort();
    paths
}

#[test]
fn members_run_side_by_side_and_remove_their_data() {
    if !server_is_ours() {
        return;
    }
    let fixture = Fixture::new();
    let flags = [&[][..], &["--name=default"], &["--listen-client-urls=http://0.0.0.0:0"]];
    let members = flags.map(|flags| Dev::start(command(fixture.home(), flags)));
    members.iter().for_each(Dev::assert_serves_and_advertises);
    assert_eq!(entries(fixture.home()).len(), 3);
    for (member, signal) in members.into_iter().zip([Signal::TERM, Signal::INT, Signal::HUP]) {
        member.stop(signal);
    }
    assert!(entries(fixture.home()).is_empty());
}

#[test]
fn a_member_ends_once_its_parent_has_died_and_its_output_has_no_reader() {
    if !server_is_ours() {
        return;
    }
    let fixture = Fixture::new();
    // The shell stands for a test. It lives until its input is closed.
    let start = || {
        let mut shell = command_without_etcd_env("sh");
        shell.args(["-c", r#""$0" --dev & read -r line"#]).arg(server_program());
        shell.env("TMPDIR", fixture.home()).stdin(Stdio::piped());
        let mut child =
            shell.stdout(Stdio::piped()).stderr(Stdio::null()).spawn().expect("it starts");
        let mut output = BufReader::new(child.stdout.take().expect("the stream is piped")).lines();
        let url = output.next().expect("a first line").expect("text");
        (Dev { child, url }, output)
    };
    let await_members = |count: usize| {
        eventually("a member's end", || (entries(fixture.home()).len() <= count).then_some(()));
    };
    let (mut without_parent, output) = start();
    without_parent.child.wait().expect("the shell ends");
    let (mut without_reader, _) = start();
    let (mut without_both, _) = start();
    without_both.child.wait().expect("the shell ends");
    await_members(2);
    without_parent.assert_serves_and_advertises();
    without_reader.assert_serves_and_advertises();
    drop(output);
    without_reader.child.wait().expect("the shell ends");
    await_members(0);
}

#[test]
fn a_start_removes_the_directories_of_killed_runs_and_no_others() {
    if !server_is_ours() {
        return;
    }
    let fixture = Fixture::new();
    let home = fixture.home();
    let start = || Dev::start(command(home, &[]));
    start().stop(Signal::KILL);
    fs::rename(&entries(home)[0], home.join("etcd-dev-saved")).expect("it was left");
    fs::create_dir_all(home.join("etcd-dev-mine/data")).expect("a directory");
    let running = start();
    let kept = entries(home);
    start().stop(Signal::KILL);
    assert_eq!([kept.len(), entries(home).len()], [3, 4]);
    start().stop(Signal::TERM);
    assert_eq!(entries(home), kept);
    running.assert_serves_and_advertises();
    running.stop(Signal::TERM);
}

#[test]
fn the_settings_of_a_real_member_are_ignored_as_variables_and_refused_as_flags() {
    if !server_is_ours() {
        return;
    }
    let fixture = Fixture::new();
    let mut with_variables = command(fixture.home(), &[]);
    for (name, value) in [
        ("data-dir", "real"),
        ("wal-dir", "real-wal"),
        ("config-file", "real.yaml"),
        ("initial-cluster-state", "existing"),
        ("advertise-client-urls", "http://127.0.0.1:1"),
    ] {
        with_variables.env(format!("ETCD_{}", name.to_uppercase().replace('-', "_")), value);
        let flag = format!("--{name}");
        let output = command(fixture.home(), &[&flag, value]).output().expect("it starts");
        let log = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.code() == Some(1) && log.contains(&flag), "{log}");
    }
    let member = Dev::start(with_variables);
    member.assert_serves_and_advertises();
    member.stop(Signal::TERM);
    assert!(entries(fixture.home()).is_empty());
}

#[test]
fn a_variable_does_not_make_a_real_member_a_throwaway() {
    let fixture = Fixture::new();
    let mut member = fixture.member(&[]);
    member.environment.push(("ETCD_DEV".to_owned(), "true".to_owned()));
    member.start_serving();
    assert!(member.data_dir.join("member").is_dir());
}
