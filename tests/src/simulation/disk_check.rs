//! Runs the program that checks the library's disk against what Linux allows.

use std::process::Command;

use anyhow::{Result, ensure};
use tempfile::TempDir;

use super::library::{self, FLAGS, SOURCES};

/// Cuts the power after each kind of write, sync and rename, and compares what is left with a table.
///
/// # Errors
///
/// When the disk has lost too much or too little, or the program cannot be built.
pub fn check_disk() -> Result<()> {
    let scratch = TempDir::new()?;
    let program = scratch.path().join("check");
    let mut compiler = Command::new("cc");
    compiler.args(FLAGS).arg(format!("{SOURCES}/checks/disk.c")).arg("-o").arg(&program);
    ensure!(compiler.status()?.success(), "the check of the disk does not compile");
    let home = TempDir::new_in("/dev/shm")?;
    let output = Command::new(program)
        .env_clear()
        .env("LD_PRELOAD", library::provide(&library::directory()?)?)
        .env("SIMULATION_SEED", "1")
        .env("SIMULATION_DIRECTORY", home.path())
        .output()?;
    ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    Ok(())
}
