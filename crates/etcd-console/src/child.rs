//! Runs the commands of `lock` and `watch`.

use std::ffi::OsStr;
use std::fs;
use std::io::{self, ErrorKind};
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::process::ExitStatusExt as _;
use std::path::Path;
use std::process::{ExitStatus, Stdio};

use etcd_cli::{Failure, quote};
use rustix::process::{Pid, Signal, kill_process};
use tokio::process::Command;

use crate::Result;

/// Go's names of the signals from 1 on.
const SIGNALS: [&str; 15] = [
    "hangup",
    "interrupt",
    "quit",
    "illegal instruction",
    "trace/breakpoint trap",
    "aborted",
    "bus error",
    "floating point exception",
    "killed",
    "user defined signal 1",
    "segmentation fault",
    "user defined signal 2",
    "broken pipe",
    "alarm clock",
    "terminated",
];

/// Runs a command line, which is not empty. A failure has its exit code and Go's message.
///
/// If `stop` completes meanwhile, the command and the processes that it has started get SIGTERM.
pub async fn run(
    words: &[Vec<u8>],
    variables: &[(&str, Vec<u8>)],
    stop: impl Future<Output = ()>,
) -> Result {
    let program = OsStr::from_bytes(&words[0]);
    let mut command = Command::new(program);
    command.args(words[1..].iter().map(|word| OsStr::from_bytes(word))).stdin(Stdio::null());
    command.envs(variables.iter().map(|(name, value)| (name, OsStr::from_bytes(value))));
    let status = run_until(command, stop).await.map_err(|error| {
        if error.kind() == ErrorKind::NotFound && !words[0].contains(&b'/') {
            let name = quote(&words[0]);
            Failure::error(format!("exec: {name}: executable file not found in $PATH"))
        } else {
            Failure::io("fork/exec", Path::new(program), &error)
        }
    })?;
    if let Some(signal) = status.signal() {
        let name = SIGNALS
            .get(signal as usize - 1)
            .map_or(format!("signal {signal}"), |&name| name.to_owned());
        return Err(Failure { status: u8::MAX, message: format!("signal: {name}") });
    }
    match status.code().unwrap_or_default() {
        0 => Ok(()),
        code => Err(Failure { status: code as u8, message: format!("exit status {code}") }),
    }
}

async fn run_until(mut command: Command, stop: impl Future<Output = ()>) -> io::Result<ExitStatus> {
    let mut child = command.spawn()?;
    tokio::select! {
        status = child.wait() => return status,
        () = stop => {}
    }
    let processes = child.id().map(with_descendants).unwrap_or_default();
    for pid in processes.into_iter().filter_map(|id| Pid::from_raw(id.cast_signed())) {
        // It may have ended, or belong to another user.
        let _ = kill_process(pid, Signal::TERM);
    }
    child.wait().await
}

/// A process, followed by all below it. A shell passes no signal on to the program that it waits for. A process group
/// would reach that too, but would take the command away from Ctrl-C and from its terminal.
fn with_descendants(id: u32) -> Vec<u32> {
    let mut found = vec![id];
    // The /proc of another PID namespace has other processes under the same numbers.
    let own = std::process::id().to_string();
    if !fs::read_link("/proc/self").is_ok_and(|link| link == Path::new(&own)) {
        return found;
    }
    let mut next = 0;
    while let Some(parent) = found.get(next) {
        for thread in fs::read_dir(format!("/proc/{parent}/task")).into_iter().flatten().flatten() {
            let children = fs::read_to_string(thread.path().join("children")).unwrap_or_default();
            found.extend(children.split_whitespace().filter_map(|child| child.parse::<u32>().ok()));
        }
        next += 1;
    }
    found
}
