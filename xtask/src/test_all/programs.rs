//! Builds the test programs, and lists their tests.

use std::path::PathBuf;
use std::process::{Command, Stdio};

use anyhow::{Context, Result, ensure};
use serde_json::Value;

use super::namespaces::Namespaces;
use crate::checkout::Checkout;
use crate::{cargo, subprocess};

/// The package whose tests run real processes.
pub(super) const CLUSTER_TESTS: &str = "etcd-tests";

/// A program with libtest's command line.
pub(super) struct TestProgram {
    pub(super) package: String,
    /// The package's directory.
    pub(super) directory: PathBuf,
    path: PathBuf,
    pub(super) has_cluster_tests: bool,
}

impl TestProgram {
    /// Builds all binaries and the test programs that cargo's flag `targets` selects. The cluster
    /// tests come first, so that short tests fill the end of the run.
    pub(super) fn build(checkout: &Checkout, targets: &str) -> Result<Vec<TestProgram>> {
        let output = cargo::dev_build(&checkout.root)
            .args(["--bins", targets])
            .env("RUSTC_WRAPPER", checkout.root.join("xtask/src/test_all/rustc.sh"))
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

    /// Lists the tests.
    pub(super) fn tests(&self) -> Result<Vec<Test<'_>>> {
        let text = subprocess::output(Command::new(&self.path).arg("--list"))?;
        let prefix = match self.has_cluster_tests {
            true => String::new(),
            false => format!("{}::", self.package),
        };
        let test = |path: &str| Test {
            name: format!("{prefix}{path}"),
            path: path.to_owned(),
            program: self,
        };
        Ok(text.lines().filter_map(|line| line.strip_suffix(": test")).map(test).collect())
    }
}

/// One function of a test program.
pub(super) struct Test<'a> {
    /// The path, after the package's name unless it is a cluster test.
    pub(super) name: String,
    path: String,
    pub(super) program: &'a TestProgram,
}

impl Test<'_> {
    pub(super) fn command(&self, namespaces: Namespaces) -> Command {
        let TestProgram { path, directory, .. } = self.program;
        let mut command = namespaces.isolate(path);
        command.args(["--exact", &self.path, "--nocapture"]);
        command.current_dir(directory).env("CARGO_MANIFEST_DIR", directory);
        command
    }
}
