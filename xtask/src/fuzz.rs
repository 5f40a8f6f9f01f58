//! `cargo xtask fuzz`: builds the fuzzer with coverage instrumentation, and runs its targets.

use std::fs::{self, File, Permissions};
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::process::{Child, Command};

use anyhow::{Context, Result, ensure};

use crate::checkout::Checkout;
use crate::{cargo, rocksdb};

const TARGETS: [&str; 7] = ["requests", "x509", "http2", "peer", "json", "bolt", "wal"];

/// Options of `fuzz`.
#[derive(clap::Args)]
pub(crate) struct Options {
    /// What to fuzz.
    #[arg(value_parser = TARGETS, default_values = TARGETS)]
    targets: Vec<String>,
    /// How long to fuzz.
    #[arg(long, default_value_t = 60)]
    seconds: u64,
}

/// Instruments only the workspace's crates, so that the dependencies are those of the tests. Stable
/// Rust has no flag for coverage, but LLVM has.
const RUSTC_WRAPPER: &str = r#"#!/bin/sh
case $CARGO_CRATE_NAME in
    etcd_x509 | etcd_bolt | etcd_wal | etcd_fuzz) set -- "$@" -Copt-level=1 ;;
    etcd_* | fuzzer) ;;
    *) exec "$@" ;;
esac
exec "$@" --cfg=fuzzing -Cpasses=sancov-module -Cllvm-args=-sanitizer-coverage-level=4 \
    -Cllvm-args=-sanitizer-coverage-inline-8bit-counters -Cllvm-args=-sanitizer-coverage-pc-table \
    -Cllvm-args=-sanitizer-coverage-trace-compares
"#;

/// Builds the fuzzer and runs the targets side by side. Each corpus is kept for the next run.
pub(crate) fn run(checkout: &Checkout, options: &Options) -> Result<()> {
    rocksdb::provide(checkout)?;
    let directory = checkout.target.join("fuzz");
    fs::create_dir_all(&directory).with_context(|| format!("creating {}", directory.display()))?;
    let wrapper = directory.join("rustc-wrapper");
    fs::write(&wrapper, RUSTC_WRAPPER)?;
    fs::set_permissions(&wrapper, Permissions::from_mode(0o755))?;
    let build = [&xtask_launcher::DEV_BUILD[..], &["--bin=fuzzer", "--features=etcd-fuzz/fuzzer"]];
    let variable = ("RUSTC_WORKSPACE_WRAPPER", wrapper.into());
    cargo::run_with(&checkout.root, &build.concat(), &[variable].into())?;
    let fuzzers = options.targets.iter().map(|it| start(checkout, it, options.seconds));
    let mut failed = Vec::new();
    for (mut fuzzer, name) in fuzzers.collect::<Result<Vec<_>>>()?.into_iter().zip(&options.targets)
    {
        if !fuzzer.wait()?.success() {
            failed.push(name);
        }
        let log = fs::read(directory.join(name).join("log"))?;
        say!("{name}: {}", String::from_utf8_lossy(&log).lines().last().unwrap_or_default());
    }
    ensure!(failed.is_empty(), "{failed:?} found something: see {}", directory.display());
    Ok(())
}

fn start(checkout: &Checkout, target: &str, seconds: u64) -> Result<Child> {
    let directory = checkout.target.join("fuzz").join(target);
    fs::create_dir_all(directory.join("corpus"))?;
    let mut fuzzer = Command::new(checkout.target.join("debug/fuzzer"));
    // The files of the targets need not be durable.
    fuzzer.envs(Path::new("/dev/shm").exists().then_some(("TMPDIR", "/dev/shm")));
    fuzzer.env("FUZZ_TARGET", target).stderr(File::create(directory.join("log"))?);
    fuzzer.args(["corpus", "-timeout=120", &format!("-max_total_time={seconds}")]);
    fuzzer.current_dir(directory).spawn().context("running the fuzzer")
}
