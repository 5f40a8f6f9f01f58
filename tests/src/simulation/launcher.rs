//! Starts the driver of one seed under the library, and collects what its run leaves behind.

use std::fs::{self, File};
use std::io::{BufRead as _, BufReader, Write as _};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context as _, Result, ensure};
use tempfile::TempDir;

use super::control::DRIVER_HOST;
use super::counts::Counts;
use super::driver::COUNTS_FILE;
use super::options::Scenario;
use super::{library, member_logs, stalls};
use crate::cluster::SIMULATED_HOME;
use crate::process::{SIMULATION_HOST, profile_directory, server_is_ours, server_program};

/// The files of a run are in memory. The library mounts the run's directory here, so its paths are always the same.
const MEMORY: &str = "/dev/shm";
/// The name of a run's directory begins with this, and goes on with its launcher's process id.
const HOME_PREFIX: &str = "etcd-simulation-";
/// The library writes its counts and the hash of the trace to this file when the driver ends.
const REPORT_FILE: &str = "report";
const TRACE_FILE: &str = "trace";
/// All that the driver has printed.
const OUTPUT_FILE: &str = "output";
/// The evidence of a violation can have whole values. The file has all of it.
const SHOWN_CHARACTERS: usize = 1000;

/// Whether the library writes each event that it hashes to a file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Trace {
    Kept,
    OnlyHashed,
}

/// The programs of all runs.
pub(super) struct Launcher {
    library: PathBuf,
    server: PathBuf,
    /// `None` if no run has stalls.
    stall_sites: Option<PathBuf>,
    /// `target/simulation`. It has the library, and a directory for each run that is kept.
    directory: PathBuf,
    trace: Trace,
}

/// The result of one run.
pub(super) struct Outcome {
    /// The last line of a run that has failed.
    pub(super) failure: Option<String>,
    /// The hash of the trace.
    pub(super) hash: String,
    pub(super) counts: Counts,
    /// Where its logs and data directories are, after a failure or with a trace.
    pub(super) kept: Option<PathBuf>,
}

impl Launcher {
    pub(super) fn prepare(scenario: &Scenario, trace: Trace) -> Result<Launcher> {
        ensure!(server_is_ours(), "only this project's server can be simulated");
        remove_abandoned_homes(Path::new(MEMORY))?;
        let directory = library::directory()?;
        let library = library::provide(&directory)?;
        let server = server_program().canonicalize()?;
        let provide_sites = || stalls::provide_sites(&server, &directory);
        let stall_sites = (!scenario.without_stalls).then(provide_sites).transpose()?;
        Ok(Launcher { library, server, stall_sites, directory, trace })
    }

    /// The command that runs a scenario again.
    pub(super) fn command_line(&self, scenario: &Scenario) -> String {
        let command = format!("cargo xtask simulate {}", scenario.arguments().join(" "));
        let usual = profile_directory();
        match self.server.parent() {
            Some(directory) if directory == usual => command,
            Some(directory) if directory == usual.with_file_name("release") => {
                format!("{command} --release")
            }
            _ => format!("ETCD_SERVER={} {command}", self.server.display()),
        }
    }

    /// Runs a scenario on the processor with this number. `print` gets each line of the driver.
    pub(super) fn launch(
        &self,
        scenario: &Scenario,
        processor: usize,
        print: impl Fn(String),
    ) -> Result<Outcome> {
        let home =
            TempDir::with_prefix_in(format!("{HOME_PREFIX}{}-", std::process::id()), MEMORY)?;
        if let Some(sites) = &self.stall_sites {
            std::os::unix::fs::symlink(sites, home.path().join(stalls::SITES_FILE))?;
        }
        let failure = self.run_driver(scenario, processor, home.path(), print)?;
        // A run that is killed leaves no report.
        let read = |name| fs::read_to_string(home.path().join(name)).unwrap_or_default();
        let report = read(REPORT_FILE);
        let hash = report.lines().find_map(|line| line.strip_prefix("hash "));
        ensure!(hash.is_some() || failure.is_some(), "the library has left no report");
        let mut counts = Counts::default();
        counts.add_text(&report)?;
        counts.add_text(&read(COUNTS_FILE))?;
        if failure.is_none() {
            member_logs::count(&home.path().join(SIMULATED_HOME), &mut counts)?;
        }
        let is_kept = failure.is_some() || self.trace == Trace::Kept;
        let kept = is_kept.then(|| self.keep(home.path(), scenario.seed)).transpose()?;
        Ok(Outcome { failure, hash: hash.unwrap_or("unknown").to_owned(), counts, kept })
    }

    /// Returns the driver's last line if it fails.
    fn run_driver(
        &self,
        scenario: &Scenario,
        processor: usize,
        home: &Path,
        print: impl Fn(String),
    ) -> Result<Option<String>> {
        let (reader, writer) = std::io::pipe()?;
        let mut command = self.driver_command(scenario, processor, home)?;
        command.stdin(Stdio::null()).stdout(writer.try_clone()?).stderr(writer);
        let mut driver = command.spawn().context("starting the driver")?;
        // It holds the writing ends of the pipe.
        drop(command);
        let mut output = File::create(home.join(OUTPUT_FILE))?;
        let mut last = String::new();
        for line in BufReader::new(reader).split(b'\n') {
            last = String::from_utf8_lossy(&line?).into_owned();
            writeln!(output, "{last}")?;
            print(last.clone());
        }
        let status = driver.wait()?;
        Ok((!status.success()).then(|| format!("{last:.SHOWN_CHARACTERS$} ({status})")))
    }

    /// Nothing of the caller's environment reaches the run, since it would change it.
    fn driver_command(
        &self,
        scenario: &Scenario,
        processor: usize,
        home: &Path,
    ) -> Result<Command> {
        let mut command = Command::new(std::env::current_exe()?);
        command
            .args(scenario.arguments())
            .env_clear()
            .env("PATH", "/usr/bin:/bin")
            .env("TMPDIR", MEMORY)
            .env("ETCD_SERVER", &self.server)
            .env("LD_PRELOAD", &self.library)
            .env("SIMULATION_SEED", scenario.seed.to_string())
            .env("SIMULATION_DIRECTORY", home)
            .env("SIMULATION_CPU", processor.to_string())
            .env(SIMULATION_HOST, DRIVER_HOST.to_string());
        if self.trace == Trace::Kept {
            command.env("SIMULATION_TRACE", "1");
        }
        Ok(command)
    }

    /// Copies the files of a run out of memory, in place of those of an earlier run with its seed.
    fn keep(&self, home: &Path, seed: u64) -> Result<PathBuf> {
        // Another launcher may have the same seed.
        let lock = File::create(self.directory.join("kept.lock"))?;
        lock.lock()?;
        let kept = self.directory.join(seed.to_string());
        if kept.exists() {
            fs::remove_dir_all(&kept)?;
        }
        fs::create_dir_all(&kept)?;
        let files = [OUTPUT_FILE, TRACE_FILE, SIMULATED_HOME].map(|name| home.join(name));
        let mut copy = Command::new("cp");
        copy.args(["-a", "--sparse=always"]).args(files.iter().filter(|file| file.exists()));
        ensure!(copy.arg(&kept).status()?.success(), "cannot copy the files of seed {seed}");
        Ok(kept)
    }
}

/// Frees the memory that the runs of interrupted launchers still take.
fn remove_abandoned_homes(memory: &Path) -> Result<()> {
    for entry in fs::read_dir(memory)? {
        let entry = entry?;
        let name = entry.file_name().to_string_lossy().into_owned();
        let launcher = name.strip_prefix(HOME_PREFIX).and_then(|rest| rest.split_once('-'));
        if launcher.is_some_and(|(id, _)| !Path::new("/proc").join(id).exists()) {
            // It may be another user's, or another launcher may be removing it.
            let _ = fs::remove_dir_all(entry.path());
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_runs_of_launchers_that_have_ended_are_removed() {
        let memory = TempDir::new().unwrap();
        let home = |id| memory.path().join(format!("{HOME_PREFIX}{id}-abc"));
        let paths = [home(u32::MAX), home(std::process::id()), memory.path().join("other-1-abc")];
        paths.iter().for_each(|path| fs::create_dir(path).unwrap());
        remove_abandoned_homes(memory.path()).unwrap();
        assert_eq!(paths.map(|path| path.exists()), [false, true, true]);
    }
}
