//! The tests of the Python package etcd3.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result};

use super::network::Network;
use super::server::Servers;
use super::{RunContext, run_checked};

const VERSION: &str = "0.12.0";
const CHECKSUM: &str = "89a704cb389bf0a010a1fa050ce19342d23bf6371ebda1c21cfe8ff3ed488726";
/// The suite's dependencies. etcd3 fails with a later protobuf or tenacity.
const PACKAGES: &[&str] = &[
    "grpcio==1.86.1",
    "hypothesis==6.179.0",
    "mock==5.2.0",
    "protobuf==3.20.3",
    "pytest==9.2.0",
    "pytest-timeout==2.4.0",
    "setuptools==84.2.1",
    "six==1.17.0",
    "tenacity==6.1.0",
    "wheel==0.48.0",
];
/// Tests that fail with a real etcd too. This one refers to a module by a wrong name.
const BROKEN: &[&str] = &["TestClient::test_user_pwd_auth"];
/// The suite stops the last two of three members, which it finds by these names.
const NAMES: [&str; 3] = ["pifpaf0", "pifpaf1", "pifpaf2"];

pub(crate) fn run(context: &RunContext) -> Result<()> {
    let python = environment(&context.work_directory)?;
    let sources = fetch(&context.work_directory, &python)?;
    let network = Network::new()?;
    let _servers = Servers::start(context, &network, &NAMES, &[])?;
    let mut command = network.command(&python);
    command.current_dir(&sources).args(["-m", "pytest", "--quiet", "--timeout=120", "tests"]);
    // Hypothesis's plugin refuses tests whose examples share a fixture, as these do.
    command.args(["-p", "no:hypothesispytest", "--disable-warnings"]);
    for test in BROKEN {
        command.args(["--deselect", &format!("tests/test_etcd3.py::{test}")]);
    }
    command
        .env("PYTHON_ETCD_HTTP_URL", "http://localhost:2379")
        .env("TEST_ETCD_VERSION", "v3.7.5")
        .env("PROTOCOL_BUFFERS_PYTHON_IMPLEMENTATION", "python");
    run_checked(&mut command)
}

/// Installs the dependencies into a virtual environment and returns its interpreter.
fn environment(work_directory: &Path) -> Result<PathBuf> {
    let directory = work_directory.join("python");
    let python = directory.join("bin/python");
    if !python.is_file() {
        run_checked(Command::new("python3").args(["-m", "venv"]).arg(&directory))?;
    }
    let mut install = Command::new(&python);
    install.args(["-m", "pip", "install", "--quiet", "--disable-pip-version-check"]);
    run_checked(install.args(PACKAGES))?;
    Ok(python)
}

/// Downloads the package with pip, which verifies its checksum, and unpacks it.
fn fetch(work_directory: &Path, python: &Path) -> Result<PathBuf> {
    let sources = work_directory.join(format!("etcd3-{VERSION}"));
    if sources.is_dir() {
        return Ok(sources);
    }
    let requirement = work_directory.join("etcd3.txt");
    fs::write(&requirement, format!("etcd3=={VERSION} --hash=sha256:{CHECKSUM}\n"))?;
    let mut download = Command::new(python);
    download.args(["-m", "pip", "download", "--quiet", "--no-deps", "--no-build-isolation"]);
    download.args(["--no-binary", ":all:", "--require-hashes"]);
    run_checked(download.arg("--requirement").arg(&requirement).arg("--dest").arg(work_directory))?;
    let archive = work_directory.join(format!("etcd3-{VERSION}.tar.gz"));
    run_checked(Command::new("tar").arg("xzf").arg(&archive).arg("-C").arg(work_directory))?;
    fs::metadata(&sources).with_context(|| format!("looking for {}", sources.display()))?;
    Ok(sources)
}
