//! One test or check, which runs as a process.

use std::fs::{self, File};
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::mpsc;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use rustix::process::{Pid, Signal, WaitId, WaitIdOptions};

use crate::process_stat;

/// A job that takes longer hangs.
const TIMEOUT: Duration = Duration::from_mins(30);
/// The unit of the times in `/proc`.
const TICK: Duration = Duration::from_millis(10);

pub(super) struct Job {
    /// The suite or package, and after `::` the test.
    pub(super) name: String,
    command: Command,
    /// What a passing job prints. Libtest also succeeds if no test has the given name.
    expected_output: &'static str,
    timeout: Duration,
}

pub(super) struct Outcome {
    pub(super) name: String,
    pub(super) elapsed: Duration,
    /// Includes the children that the job has waited for.
    pub(super) processor_time: Duration,
    /// The output of a failed job.
    pub(super) failure: Option<String>,
}

impl Job {
    pub(super) fn test(name: String, command: Command) -> Job {
        Job { name, command, expected_output: "ok. 1 passed", timeout: TIMEOUT }
    }

    pub(super) fn check(name: &str, command: Command) -> Job {
        Job { expected_output: "", ..Job::test(name.to_owned(), command) }
    }

    /// Runs the job with its output in the file `log`, and kills the processes that it leaves.
    pub(super) fn run(mut self, log: &Path) -> Result<Outcome> {
        let (file, start) = (File::create(log)?, Instant::now());
        let child =
            self.command.stdin(Stdio::null()).stdout(file.try_clone()?).stderr(file).spawn();
        let mut child = child.with_context(|| format!("starting {}", self.name))?;
        let pid = Pid::from_child(&child);
        let (exit, exited) = mpsc::channel();
        // Until the child is reaped, its id is not reused and its times can be read.
        let options = WaitIdOptions::EXITED | WaitIdOptions::NOWAIT;
        thread::spawn(move || {
            exit.send(rustix::process::waitid(WaitId::Pid(pid), options).is_ok())
        });
        let has_timed_out = exited.recv_timeout(self.timeout).is_err();
        let processor_time = processor_time(child.id()).unwrap_or_default();
        // Fails if the job leads no group.
        let _ = rustix::process::kill_process_group(pid, Signal::KILL);
        child.kill()?;
        let status = child.wait()?;
        let output = String::from_utf8_lossy(&fs::read(log)?).into_owned();
        let has_passed = status.success() && output.contains(self.expected_output);
        let end = if has_timed_out { "timed out".to_owned() } else { status.to_string() };
        let failure = (!has_passed).then(|| output + &end);
        Ok(Outcome { name: self.name, elapsed: start.elapsed(), processor_time, failure })
    }
}

fn processor_time(process: u32) -> Option<Duration> {
    let fields = process_stat::fields(process);
    Some(TICK * fields.get(11..15)?.iter().flat_map(|ticks| ticks.parse::<u32>()).sum())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn failure(script: &str, timeout: Duration) -> Option<String> {
        let mut command = Command::new("sh");
        command.args(["-c", script]);
        let job = Job { timeout, ..Job::test("test".to_owned(), command) };
        job.run(tempfile::NamedTempFile::new().unwrap().path()).unwrap().failure
    }

    #[test]
    fn a_test_passes_only_if_it_has_run_and_succeeded() {
        assert_eq!(failure("echo ok. 1 passed", TIMEOUT), None);
        assert!(failure("echo ok. 0 passed", TIMEOUT).is_some());
        let failed = failure("echo ok. 1 passed; echo why >&2; exit 3", TIMEOUT);
        assert_eq!(failed.unwrap(), "ok. 1 passed\nwhy\nexit status: 3");
    }

    #[test]
    fn a_test_that_hangs_is_killed() {
        assert_eq!(failure("exec sleep infinity", Duration::ZERO).unwrap(), "timed out");
    }
}
