//! Builds the test programs, and lists their tests.

use std::path::PathBuf;
use std::process::{Command, Stdio};

use anyhow::{Context, Result, ensure};
use serde_json::Value;

use super::job::Job;
use super::privileges::Privileges;
use crate::checkout::Checkout;
use crate::{cargo, subprocess};

/// The package whose tests run real processes.
pub(super) const CLUSTER_TESTS: &str = "etcd-tests";

/// How the names of the tests start that only `--full` runs.
const SLOW: &[&str] = &["parity::etcd_matches_itself"];

/// A program with libtest's command line.
pub(super) struct TestProgram {
    pub(super) package: String,
    /// The package's directory.
    pub(super) directory: PathBuf,
    path: PathBuf,
    has_cluster_tests: bool,
}

impl TestProgram {
    /// Builds all binaries and the test programs that cargo's flag `targets` selects. The cluster
    /// tests come first, so that short tests fill the end of the run.
    pub(super) fn build(checkout: &Checkout, targets: &str) -> Result<Vec<TestProgram>> {
        let output = cargo::command(&checkout.root)
            .args(["build", "--workspace", "--bins", targets])
            .arg("--message-format=json-render-diagnostics")
            .stderr(Stdio::inherit())
            .output()
            .context("running cargo")?;
        ensure!(output.status.success(), "the build failed");
        let packages = cargo::workspace(&checkout.root)?.packages;
        let mut programs = Vec::new();
        for message in serde_json::Deserializer::from_slice(&output.stdout).into_iter::<Value>() {
            let message = message?;
            if message["profile"]["test"] != true {
                continue;
            }
            let package = packages.iter().find(|it| message["package_id"] == it.id);
            let package = package.context("cargo built a test of an unknown package")?;
            programs.push(TestProgram {
                package: package.name.clone(),
                directory: package.directory().to_owned(),
                path: message["executable"].as_str().context("a test has no program")?.into(),
                has_cluster_tests: package.name == CLUSTER_TESTS
                    && message["target"]["kind"][0] == "test",
            });
        }
        programs.sort_by_key(|it| (!it.has_cluster_tests, it.package.clone(), it.path.clone()));
        Ok(programs)
    }

    /// Returns one job for each test.
    pub(super) fn jobs(&self, privileges: &Privileges, is_full: bool) -> Result<Vec<Job>> {
        if self.has_cluster_tests && !privileges.has_namespaces {
            return Ok(Vec::new());
        }
        let is_slow = |test: &String| SLOW.iter().any(|prefix| test.starts_with(prefix));
        let tests = self.list()?.into_iter().filter(|test| is_full || !is_slow(test));
        let job = |test: String| {
            let mut command = privileges.isolate(&self.path);
            command.args(["--exact", &test, "--nocapture"]);
            command.current_dir(&self.directory).env("CARGO_MANIFEST_DIR", &self.directory);
            command.envs(is_full.then_some(("ETCD_TEST_FULL", "1")));
            match self.has_cluster_tests {
                true => Job::test(test, command),
                false => Job::test(format!("{}::{test}", self.package), command),
            }
        };
        Ok(tests.map(job).collect())
    }

    fn list(&self) -> Result<Vec<String>> {
        let text = subprocess::output(Command::new(&self.path).arg("--list"))?;
        Ok(text.lines().filter_map(|line| line.strip_suffix(": test")).map(str::to_owned).collect())
    }
}
