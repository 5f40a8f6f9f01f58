//! The tests of the crate etcd-client.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, bail};

use super::network::Network;
use super::server::Servers;
use super::{RunContext, run_checked};
use crate::cargo;

const VERSION: &str = "0.21.1";
/// The checksum in the registry's index, against which cargo verifies the download.
const CHECKSUM: &str = "c46b85f82f5189ce66d901425833ee2d94440a571e8071252db5776cc66dea63";
/// The etcdctl commands that the suite's own setup runs.
const SETUP_COMMANDS: [&[&str]; 2] = [
    &["user", "add", "root", "--new-user-password=rootpwd"],
    &["user", "grant-role", "root", "root"],
];
/// Selects the two tests that need a server that streams ranges in small chunks.
const SMALL_CHUNK_TESTS: [&str; 4] = ["--test", "client", "test_get_stream", "--"];
/// These tests demand responses without a header, as with `ExtendedResponseHeaders=false`.
const SKIPPED_TESTS: [&str; 2] = ["--skip=test_defragment", "--skip=test_move_leader"];

pub(crate) fn run(context: &RunContext) -> Result<()> {
    let sources = fetch(&context.work_directory)?;
    // Inside the network namespace, cargo cannot reach the registry.
    run_checked(cargo::command(&sources).arg("fetch"))?;
    let network = Network::new()?;
    // The TTL is short because the tests wait for tokens to expire.
    let servers = Servers::start(context, &network, &["rust"], &["--auth-token-ttl=2"])?;
    for arguments in SETUP_COMMANDS {
        run_checked(network.command("etcdctl").args(arguments).env("ETCDCTL_API", "3"))?;
    }
    let test = |arguments: &[&str]| {
        let mut command = network.command(cargo::command(&sources).get_program());
        command.current_dir(&sources).args(["test", "--offline"]).args(arguments);
        command.env("CARGO_TARGET_DIR", context.work_directory.join("target"));
        run_checked(&mut command)
    };
    let all = test(&[&["--no-fail-fast", "--tests", "--"][..], &SKIPPED_TESTS].concat());
    drop(servers);
    let flags = ["--max-request-bytes=10240"];
    let _servers = Servers::start(context, &network, &["rust"], &flags)?;
    let small = test(&[&SMALL_CHUNK_TESTS[..], &["--ignored"]].concat());
    all.and(small)
}

/// Downloads the crate with cargo, and copies its sources out of cargo's cache.
fn fetch(work_directory: &Path) -> Result<PathBuf> {
    let sources = work_directory.join(format!("etcd-client-{VERSION}"));
    if sources.is_dir() {
        return Ok(sources);
    }
    let scratch = work_directory.join("fetch");
    fs::create_dir_all(scratch.join("src"))?;
    fs::write(scratch.join("src/lib.rs"), "")?;
    let manifest = format!(
        "[workspace]\n[package]\nname = \"fetch\"\nversion = \"0.0.0\"\nedition = \"2024\"\n\
         [dependencies]\netcd-client = \"={VERSION}\"\n"
    );
    fs::write(scratch.join("Cargo.toml"), manifest)?;
    let metadata = cargo::metadata(&scratch)?;
    let lock = fs::read_to_string(scratch.join("Cargo.lock"))?;
    if !lock.contains(CHECKSUM) {
        bail!("etcd-client {VERSION} has an unexpected checksum: {}", scratch.display());
    }
    let package = metadata.packages.iter().find(|package| package.name == "etcd-client");
    let package = package.context("cargo fetched no etcd-client")?;
    let fetched = package.manifest_path.parent().context("a manifest has no parent directory")?;
    let temporary = sources.with_extension("part");
    run_checked(Command::new("cp").arg("-r").arg(fetched).arg(&temporary))?;
    // The copy is inside this checkout, so it needs its own `[workspace]` table.
    let manifest = temporary.join("Cargo.toml");
    let text = fs::read_to_string(&manifest)?;
    fs::write(&manifest, format!("{text}\n[workspace]\n"))?;
    fs::rename(&temporary, &sources)?;
    Ok(sources)
}
