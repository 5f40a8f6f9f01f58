//! `cargo xtask fuzz`: builds the request fuzzer with coverage instrumentation and runs it.

use std::fs;
use std::process::Command;

use anyhow::{Context, Result, bail};

use crate::checkout::Checkout;
use crate::{cargo, host, rocksdb};

/// Options of `fuzz`.
#[derive(clap::Args)]
pub(crate) struct Options {
    /// How long to fuzz.
    #[arg(long, default_value_t = 60)]
    seconds: u64,
}

/// Enables coverage instrumentation through LLVM, because stable Rust has no flag for it.
const COVERAGE_FLAGS: &[&str] = &[
    "-Cpasses=sancov-module",
    "-Cllvm-args=-sanitizer-coverage-level=4",
    "-Cllvm-args=-sanitizer-coverage-inline-8bit-counters",
    "-Cllvm-args=-sanitizer-coverage-pc-table",
    "-Cllvm-args=-sanitizer-coverage-trace-compares",
    "--cfg=fuzzing",
];

/// Limits the input size. Deeply nested txns fit, and large values add no coverage.
const MAX_LEN_FLAG: &str = "-max_len=4096";

/// Builds the fuzzer and runs it on the seeds. The corpus is kept for the next run.
pub(crate) fn run(checkout: &Checkout, options: &Options) -> Result<()> {
    host::provide(host::BUILD)?;
    rocksdb::provide(checkout)?;
    let work_directory = checkout.target.join("fuzz");
    let (corpus, seeds, findings) = (
        work_directory.join("corpus"),
        work_directory.join("seeds"),
        work_directory.join("findings"),
    );
    for directory in [&corpus, &findings] {
        fs::create_dir_all(directory)
            .with_context(|| format!("creating {}", directory.display()))?;
    }
    let arguments = ["run", "--quiet", "--package", "etcd-fuzz", "--example", "seeds", "--"];
    let status = cargo::command(&checkout.root).args(arguments).arg(&seeds).status()?;
    if !status.success() {
        bail!("writing the seeds failed: {status}");
    }
    let target = cargo::host_target()?;
    let build = work_directory.join("build");
    build_fuzzer(checkout, &target, &build)?;
    let mut fuzzer = Command::new(build.join(&target).join("debug/fuzz-requests"));
    // The fuzzer starts new members every few thousand inputs, and their files need not be durable.
    if let Some(memory) = Some("/dev/shm").filter(|path| fs::metadata(path).is_ok()) {
        fuzzer.env("TMPDIR", memory);
    }
    let status = fuzzer
        .args([&corpus, &seeds])
        .arg(format!("-artifact_prefix={}/", findings.display()))
        .arg(format!("-max_total_time={}", options.seconds))
        .args([MAX_LEN_FLAG, "-print_final_stats=1"])
        .status()
        .context("running the fuzzer")?;
    if !status.success() {
        bail!("the fuzzer found something: see {}", findings.display());
    }
    Ok(())
}

fn build_fuzzer(checkout: &Checkout, target: &str, directory: &std::path::Path) -> Result<()> {
    // These replace the flags of `.cargo/config.toml`, which RocksDB's build relies on.
    let mut flags = vec!["-Ctarget-cpu=x86-64-v2", "-Ctarget-feature=+pclmulqdq"];
    if !target.starts_with("x86_64") {
        flags.clear();
    }
    flags.extend(COVERAGE_FLAGS);
    let status = cargo::command(&checkout.root)
        .args(["build", "--package", "etcd-fuzz", "--features", "fuzzer", "--bin", "fuzz-requests"])
        // With an explicit target, build scripts and proc macros are not instrumented.
        .args(["--target", target])
        .env("CARGO_TARGET_DIR", directory)
        .env("CARGO_ENCODED_RUSTFLAGS", flags.join("\u{1f}"))
        .env("CARGO_PROFILE_DEV_OPT_LEVEL", "1")
        .status()
        .context("running cargo build")?;
    if !status.success() {
        bail!("building the fuzzer failed: {status}");
    }
    Ok(())
}
