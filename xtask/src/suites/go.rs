//! Kubernetes' storage tests and etcd's robustness suite.
//!
//! Each is copied out of Go's module cache. In the copy, adapters replace the functions that
//! work only with etcd's own code, and shorten one search. No test and no model changes.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};

use super::network::Network;
use super::{RunContext, run_checked};
use crate::subprocess::output;

/// The module that pins the suites, and has the adapters.
const PINS: &str = "tests/go/suites";
/// How often each scenario of the robustness suite runs, unless `ETCD_TEST_ROUNDS` is set.
const ROUNDS: &str = "5";
/// The search for a linearization of a long history could otherwise take all of the machine's memory.
const MEMORY_LIMIT: &str = "--data=6000000000";
const KUBERNETES_TIMEOUT: &str = "-test.timeout=1h";

/// Paths are relative to the suite's module.
struct GoSuite {
    name: &'static str,
    module: &'static str,
    packages: &'static [&'static str],
    /// Where the files of `_adapters` with the same names go.
    adapters: &'static [&'static str],
    /// Files, each with its function that an adapter replaces.
    replaced: &'static [(&'static str, &'static str)],
    /// Each package must log this, which shows that it has really tested the server.
    evidence: &'static str,
}

const KUBERNETES: GoSuite = GoSuite {
    name: "kubernetes",
    module: "k8s.io/apiserver",
    packages: &["pkg/storage/etcd3", "pkg/storage/cacher", "pkg/storage/storagebackend/factory"],
    adapters: &[
        "pkg/storage/etcd3/testserver/external_server.go",
        "pkg/storage/etcd3/testserver/keyspace.go",
    ],
    replaced: &[("pkg/storage/etcd3/testserver/test_server.go", "RunEtcd")],
    evidence: "started the server under test",
};

/// The tests of `factory` create their own clients, which do not log in.
const KEYSPACE: GoSuite = GoSuite {
    name: "keyspace",
    packages: &["pkg/storage/etcd3", "pkg/storage/cacher"],
    evidence: "created a keyspace",
    ..KUBERNETES
};

/// The tests that expect a write to get the very next revision. A neighbour's writes leave gaps.
const NEED_CONSECUTIVE_REVISIONS: [&str; 7] = [
    "^TestCompact$",
    "^TestCompactConflict$",
    "^TestConsistentList$",
    "^TestCorrectness$",
    "^TestList$",
    "^TestWatch$/^WatchResync$",
    "^TestWatch$///^WatchResync$",
];

const ROBUSTNESS: GoSuite = GoSuite {
    name: "robustness",
    module: "go.etcd.io/etcd/tests/v3",
    packages: &["robustness"],
    adapters: &[
        "robustness/report/raft_log.go",
        "robustness/validate/lost_txns.go",
        "robustness/without_gofail_test.go",
    ],
    replaced: &[
        ("robustness/report/wal.go", "PersistedRequests"),
        ("robustness/validate/patch_history.go", "patchLinearizableOperations"),
    ],
    evidence: "Serializable validation success",
};

pub(crate) fn kubernetes(context: &RunContext) -> Result<()> {
    KUBERNETES.run(context, &[("log", &[KUBERNETES_TIMEOUT])])
}

pub(crate) fn keyspace(context: &RunContext) -> Result<()> {
    let skip = format!("-test.skip={}", NEED_CONSECUTIVE_REVISIONS.join("|"));
    let alone = [KUBERNETES_TIMEOUT, "-keyspace"];
    let with_neighbour = [KUBERNETES_TIMEOUT, "-keyspace", "-neighbour", &skip];
    KEYSPACE.run(context, &[("alone.log", &alone), ("neighbour.log", &with_neighbour)])
}

pub(crate) fn robustness(context: &RunContext) -> Result<()> {
    let rounds = std::env::var("ETCD_TEST_ROUNDS").unwrap_or_else(|_| ROUNDS.to_owned());
    let rounds: u64 = rounds.parse().context("reading ETCD_TEST_ROUNDS")?;
    let count = format!("-test.count={rounds}");
    let timeout = format!("-test.timeout={}m", 20 * rounds);
    let flags = ["-test.run=TestWithoutGofail", "-test.failfast", &count, &timeout];
    ROBUSTNESS.run(context, &[("log", &flags)])
}

impl GoSuite {
    /// Each of `runs` has the extension of its logs, and the flags of the tests.
    fn run(&self, context: &RunContext, runs: &[(&str, &[&str])]) -> Result<()> {
        let directory = context.work_directory.join(self.name);
        let sources = self.fetch(&context.root.join(PINS), &directory)?;
        let network = Network::new()?;
        let mut failed_logs = Vec::new();
        for package in self.packages {
            say!("Building and running {}/{package}", self.module);
            let program = directory.join(file_name(package));
            // Without inlining and debug information, the build is much shorter.
            let mut build = go(&directory);
            build.args(["test", "-c", "-vet=off", "-gcflags=all=-l -dwarf=false", "-ldflags=-s"]);
            run_checked(build.arg("-o").arg(&program).arg(format!("{}/{package}", self.module)))?;

            for (extension, flags) in runs {
                let log = program.with_extension(extension);
                let file = File::create(&log)?;
                // The servers end with this namespace of processes, even if a test panics.
                let mut test = network.command("unshare");
                test.args(["--pid", "--kill-child", "--mount-proc", "prlimit", MEMORY_LIMIT]);
                test.arg(&program).arg("-test.v").args(*flags).current_dir(sources.join(package));
                test.env("SERVER_UNDER_TEST", &context.server).env("RESULTS_DIR", &directory);
                let status = test.stdout(file.try_clone()?).stderr(file).status()?;
                if !self.report(&String::from_utf8_lossy(&fs::read(&log)?)) || !status.success() {
                    failed_logs.push(log.display().to_string());
                }
            }
        }
        ensure!(failed_logs.is_empty(), "tests failed or none ran: see {}", failed_logs.join(", "));
        Ok(())
    }

    /// Makes `directory` a module that uses an adapted copy of the suite. Returns the copy's path.
    fn fetch(&self, pins: &Path, directory: &Path) -> Result<PathBuf> {
        if directory.exists() {
            fs::remove_dir_all(directory)?;
        }
        fs::create_dir_all(directory)?;
        for file in ["go.mod", "go.sum"] {
            fs::copy(pins.join(file), directory.join(file))?;
        }
        run_checked(go(directory).args(["mod", "download", self.module]))?;
        let cached = output(go(directory).args(["list", "-m", "-f={{.Dir}}", self.module]))?;
        let sources = directory.join("sources");
        let mut copy = Command::new("cp");
        run_checked(copy.args(["-r", "--no-preserve=mode", cached.trim()]).arg(&sources))?;
        let replacement = format!("-replace={}=./sources", self.module);
        run_checked(go(directory).args(["mod", "edit", &replacement]))?;

        for adapter in self.adapters {
            fs::copy(pins.join("_adapters").join(file_name(adapter)), sources.join(adapter))?;
        }
        for &(file, function) in self.replaced {
            let text = fs::read_to_string(sources.join(file)).context(file)?;
            let declaration = format!("func {function}(");
            ensure!(text.contains(&declaration), "{file} has no function {function}");
            let renamed = text.replace(&declaration, &format!("func {function}Original("));
            fs::write(sources.join(file), renamed)?;
        }
        Ok(sources)
    }

    /// Prints a summary of a package's log. Returns whether the server was tested without a failure.
    fn report(&self, log: &str) -> bool {
        let lines = |verdict| log.lines().filter(move |line| line.trim().starts_with(verdict));
        for line in lines("--- SKIP:").chain(lines("--- FAIL:")) {
            say!("{line}");
        }
        let passed = lines("--- PASS:").count();
        let failed = lines("--- FAIL:").count();
        let times = log.matches(self.evidence).count();
        say!("{passed} passed and {failed} failed, with subtests. {times} × \"{}\"", self.evidence);
        passed > 0 && failed == 0 && times > 0
    }
}

fn go(directory: &Path) -> Command {
    let mut go = Command::new("go");
    go.current_dir(directory).env("CGO_ENABLED", "0");
    go
}

fn file_name(path: &str) -> &str {
    path.rsplit('/').next().unwrap_or(path)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_package_passes_only_if_it_has_tested_the_server() {
        let log = format!("{}\n--- PASS: TestGet (0.1s)\n", KUBERNETES.evidence);
        assert!(KUBERNETES.report(&log));
        assert!(!KUBERNETES.report(&(log + "    --- FAIL: TestList/paged (0.1s)\n")));
        assert!(!KUBERNETES.report("--- PASS: TestWithFakeStorage (0.1s)\n"));
        assert!(!KUBERNETES.report("testing: warning: no tests to run\nPASS\n"));
    }
}
