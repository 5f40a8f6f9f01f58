//! A process that logs to a pipe, which is read late or never. Each test runs itself as that process.

use std::io::{self, BufRead, BufReader, Read, Write};
use std::process::{Child, Command, Stdio};

use etcd_config::ServerConfig;
use etcd_logging::FlushGuard;
use serde_json::Value;

const IS_CHILD: &str = "LOGGING_TEST_CHILD";
/// So many lines of a kilobyte are more than the pipe and the queue hold.
const FLOOD: u64 = 6000;

/// Runs `child` in a new process, and returns that process.
fn spawn(test: &str, child: fn(FlushGuard)) -> Child {
    if std::env::var_os(IS_CHILD).is_some() {
        child(etcd_logging::init_non_blocking(&ServerConfig::default().logging).expect("a log"));
        std::process::exit(0);
    }
    let mut command = Command::new(std::env::current_exe().expect("a program"));
    command.args(["--exact", test]).env(IS_CHILD, "1").env("RUST_BACKTRACE", "0");
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    command.spawn().expect("it starts")
}

fn log(lines: u64) {
    for number in 0..lines {
        tracing::info!(target: "etcd", number, padding = "x".repeat(1000), "a line");
    }
}

#[test]
fn dropped_lines_are_counted_where_they_are_missing() {
    let mut child = spawn("dropped_lines_are_counted_where_they_are_missing", |_guard| {
        log(FLOOD);
        io::stdout().write_all(b"logged\n").expect("a pipe");
        io::stdin().read_to_end(&mut Vec::new()).expect("a pipe");
    });
    let mut stdout = BufReader::new(child.stdout.take().expect("a pipe")).lines();
    assert!(stdout.any(|line| line.expect("text").ends_with("logged")));
    let mut stderr = BufReader::new(child.stderr.take().expect("a pipe")).lines();
    let mut next = 0;
    let mut dropped = 0;
    while next + dropped < FLOOD {
        let line = stderr.next().expect("a line").expect("text");
        let line: Value = serde_json::from_str(&line).expect("JSON");
        if line["msg"] == "dropped log lines" {
            dropped += line["dropped"].as_u64().expect("a count");
            assert!(next + dropped < FLOOD, "the newest line is kept");
        } else {
            assert_eq!(line["number"], next + dropped);
            next += 1;
        }
    }
    assert!(dropped > 0);
    assert!(child.wait().expect("it exits").success());
}

#[test]
fn an_exit_waits_for_the_last_lines() {
    let child = spawn("an_exit_waits_for_the_last_lines", |_guard| {
        log(1);
        // This takes many writes, so it is still under way when the guard is dropped.
        tracing::info!(target: "etcd", padding = "x".repeat(3 << 20), "the last line");
    });
    let stderr = child.wait_with_output().expect("it exits").stderr;
    assert!(stderr.len() > 3 << 20 && stderr.ends_with(b"\"}\n"), "{} bytes", stderr.len());
}

#[test]
fn a_panic_is_written_after_the_earlier_lines_without_the_guard() {
    let child = spawn("a_panic_is_written_after_the_earlier_lines_without_the_guard", |guard| {
        std::mem::forget(guard);
        log(3);
        std::thread::spawn(|| panic!("the reason")).join().expect_err("it panics");
    });
    let stderr = String::from_utf8(child.wait_with_output().expect("it exits").stderr);
    let stderr = stderr.expect("text");
    let lines: Vec<&str> = stderr.lines().skip(3).collect();
    assert!(matches!(lines[..], [at, "the reason"] if at.contains("panicked at")), "{stderr}");
}

#[test]
fn neither_a_panic_nor_an_exit_hangs_on_a_full_pipe() {
    let mut child = spawn("neither_a_panic_nor_an_exit_hangs_on_a_full_pipe", |_guard| {
        log(FLOOD);
        std::thread::spawn(|| panic!("the reason")).join().expect_err("it panics");
    });
    assert!(child.wait().expect("it exits").success());
}
