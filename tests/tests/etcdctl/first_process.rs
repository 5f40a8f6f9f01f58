//! As the first process of a container, a command ends at SIGTERM and at Ctrl-C.

use etcd_tests::process::{built_program, command_without_etcd_env};
use etcd_tests::wait::eventually;
use etcd_tests::{Fixture, Process, Signal};
use rustix::process::{Pid, kill_process};
use std::fs::{self, File};
use std::process::Command;

/// Signals the command once it has printed `ready`, and returns its exit code.
fn signal(fixture: &Fixture, words: &str, ready: &str, signal: Signal) -> Option<i32> {
    let (program, words) = words.split_once(' ').expect("a command");
    let mut unshare = command_without_etcd_env("sh");
    // The log has only stderr.
    unshare.args(["-c", r#"exec unshare --pid --kill-child "$@" >&2"#, "sh"]);
    unshare.arg(built_program(program)).args(words.split(' '));
    let log = File::create(fixture.home().join("command.log")).expect("a file");
    let mut process = Process::start(program, &unshare, log);
    process.wait_for_line(ready);
    let children = format!("/proc/{0}/task/{0}/children", process.id());
    let first = eventually("a child", || fs::read_to_string(&children).ok()?.trim().parse().ok());
    kill_process(Pid::from_raw(first).expect("an id"), signal).expect("it runs");
    process.wait_for_exit().code()
}

#[test]
fn signals_end_it_unless_it_handles_them() {
    let fixture = Fixture::new();
    let member = fixture.start(&[]);
    let etcdctl = format!("etcdctl --endpoints={} --command-timeout=60s", member.client_url);
    member.client().put("key", "value").expect("a put");
    let granted = etcd_tests::Etcdctl::ours().with_endpoints(&[&member.client_url]);
    let granted = granted.succeed(&["lease", "grant", "600"]);
    let lease = granted.split(' ').nth(1).expect("an id");
    // Nobody writes to it, so it is never opened.
    let pipe = fixture.home().join("pipe");
    etcd_tests::operator::succeed(Command::new("mkfifo").arg(&pipe));
    let restore = format!("etcdutl snapshot restore {0} --data-dir={0}.etcd", pipe.display());
    for (sent, code) in [(Signal::TERM, 143), (Signal::INT, 130)] {
        for (words, ready, code) in [
            (format!("{etcdctl} watch key --rev=1"), "value", code),
            (format!("{etcdctl} lease keep-alive {lease}"), "keepalived", code),
            (format!("{etcdctl} lock name"), "name/", 0),
            (restore.clone(), "restoring snapshot", code),
        ] {
            assert_eq!(signal(&fixture, &words, ready, sent), Some(code), "{words}");
        }
    }
}
