//! Runs parts, each with its output in a log, and judges them.

use std::ffi::OsString;
use std::fs::{self, File};
use std::io::Write;
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::OnceLock;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;
use std::time::Instant;

use anyhow::{Context, Result};

use super::part::{Outcome, Part};
use crate::{cargo, left_out};

/// The starts of variables with which the caller's shell would choose another server, fewer rounds or another build,
/// or would have tests record their results instead of comparing them.
const REMOVED_VARIABLES: &[&str] = &[
    "ETCD",
    "UPDATE_",
    "PROPTEST_",
    "PYTEST_",
    "CARGO_PROFILE_",
    "RUSTFLAGS",
    "CARGO_BUILD_RUSTFLAGS",
    "CARGO_ENCODED_",
];

/// However this process ends, `timeout` gets a signal, and passes it on to the process group that it leads.
const SUPERVISOR: [&str; 4] = ["setpriv", "--pdeathsig=TERM", "timeout", "--kill-after=1m"];
/// The exit code of `timeout` when the time is over.
const TIMED_OUT: i32 = 124;
/// So many lines from the end of a log are printed if its part has not passed.
const SHOWN_LINES: usize = 30;

pub(super) struct Runner<'a> {
    /// The checkout.
    pub(super) root: &'a Path,
    /// An existing directory.
    pub(super) logs: &'a Path,
    pub(super) server: Option<&'a Path>,
    /// A part that takes longer hangs. This is an argument of `timeout`.
    pub(super) limit: &'a str,
}

impl Runner<'_> {
    /// Starts the parts in order, so many at once. The outcomes have the same order.
    pub(super) fn run(&self, parts: &[Part], at_once: usize) -> Vec<Outcome> {
        let slots = Vec::from_iter(parts.iter().map(|part| (part, OnceLock::new())));
        let next = AtomicUsize::new(0);
        let work = || {
            while let Some((part, outcome)) = slots.get(next.fetch_add(1, Ordering::Relaxed)) {
                outcome.get_or_init(|| self.run_one(part));
            }
        };
        thread::scope(|scope| {
            for _ in 0..at_once {
                scope.spawn(work);
            }
        });
        slots.into_iter().map(|slot| slot.1.into_inner().expect("each part has run")).collect()
    }

    fn run_one(&self, part: &Part) -> Outcome {
        let (log, start) = (self.logs.join(format!("{}.log", part.name)), Instant::now());
        say!("== {}: {}", part.name, log.display());
        let problem = self.judge(part, &log).unwrap_or_else(|it| Some(format!("FAILED: {it:#}")));
        if problem.is_some() {
            let text = String::from_utf8_lossy(&fs::read(&log).unwrap_or_default()).into_owned();
            let lines = Vec::from_iter(text.lines());
            say!("{}", lines[lines.len().saturating_sub(SHOWN_LINES)..].join("\n"));
        }
        let outcome = Outcome { name: part.name, problem, elapsed: start.elapsed() };
        say!("{}", outcome.line());
        outcome
    }

    /// Runs the part, and returns why it has not passed.
    fn judge(&self, part: &Part, log: &Path) -> Result<Option<String>> {
        let words = part.words(self.server);
        let mut file = File::create(log).with_context(|| format!("creating {}", log.display()))?;
        writeln!(file, "$ {}", words.join(" "))?;
        let notes = log.with_extension("left-out");
        fs::write(&notes, "")?;
        let mut command = self.command(std::env::vars_os().map(|(name, _)| name));
        command.args(words).env(left_out::VARIABLE, &notes);
        command.stdin(Stdio::null()).stdout(file.try_clone()?).stderr(file);
        let status = command.status().context("running setpriv")?;
        let reasons = Vec::from_iter(fs::read_to_string(&notes)?.lines()).join("; ");
        fs::remove_file(notes)?;
        Ok(match status.code() {
            Some(0) if reasons.is_empty() => None,
            Some(0) => Some(format!("NOT RUN in full, without {reasons}")),
            Some(code) if code == i32::from(left_out::UNABLE) => {
                Some("NOT RUN: this machine cannot run it".to_owned())
            }
            Some(TIMED_OUT) => Some(format!("FAILED: it has not ended within {}", self.limit)),
            _ => Some(format!("FAILED: {status}")),
        })
    }

    /// Returns a command that runs its further arguments. `inherited` are the names of this process's variables.
    fn command(&self, inherited: impl Iterator<Item = OsString>) -> Command {
        let mut command = Command::new(SUPERVISOR[0]);
        command.args(&SUPERVISOR[1..]).args([self.limit, "env"]).current_dir(self.root);
        let cargo = cargo::command(self.root);
        let of_cargo =
            cargo.get_envs().filter(|(_, value)| value.is_none()).map(|it| it.0.to_owned());
        let is_removed = |name: &OsString| {
            REMOVED_VARIABLES.iter().any(|start| name.to_string_lossy().starts_with(start))
        };
        for name in inherited.filter(is_removed).chain(of_cargo) {
            command.env_remove(name);
        }
        command
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Runs shell scripts as parts, and returns their results.
    fn results(scripts: &[&str], at_once: usize, limit: &str) -> Vec<String> {
        let directory = tempfile::tempdir().unwrap();
        let root = directory.path();
        let parts = scripts.iter().enumerate().map(|(number, script)| {
            fs::write(root.join(number.to_string()), script).unwrap();
            Part { name: number.to_string().leak(), line: format!("sh {number} $SERVER").leak() }
        });
        let runner = Runner { root, logs: root, server: Some(Path::new("/a b/server")), limit };
        let outcomes = runner.run(&Vec::from_iter(parts), at_once);
        outcomes.into_iter().map(|it| it.problem.unwrap_or_default()).collect()
    }

    #[test]
    fn a_failure_stops_no_other_part_and_what_is_left_out_is_no_pass() {
        let scripts =
            ["exit 3", "echo helm >> $XTASK_LEFT_OUT", "exit 77", "test \"$1\" = '/a b/server'"];
        let expected = [
            "FAILED: exit status: 3",
            "NOT RUN in full, without helm",
            "NOT RUN: this machine cannot run it",
            "",
        ];
        assert_eq!(results(&scripts, 1, "3m"), expected);
    }

    #[test]
    fn parts_run_side_by_side() {
        let scripts = ["until test -e second; do sleep 0.1; done", "touch second; exit 1"];
        assert_eq!(results(&scripts, 2, "3m"), ["", "FAILED: exit status: 1"]);
    }

    #[test]
    fn a_part_that_hangs_fails() {
        assert_eq!(results(&["sleep infinity"], 1, "1s"), ["FAILED: it has not ended within 1s"]);
    }

    #[test]
    fn the_callers_settings_for_tests_do_not_reach_a_part() {
        let here = Path::new(".");
        let runner = Runner { root: here, logs: here, server: None, limit: "0" };
        let names = ["ETCD_SERVER", "ETCD_TEST_ROUNDS", "UPDATE_SCRIPTS", "UPDATE_EXPECT", "HOME"];
        let command = runner.command(names.into_iter().map(OsString::from));
        let is_removed = |name: &str| command.get_envs().any(|it| it.0 == name && it.1.is_none());
        assert_eq!(names.map(is_removed), [true, true, true, true, false]);
    }
}
