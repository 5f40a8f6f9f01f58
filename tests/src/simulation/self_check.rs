//! Runs the programs in `tests/simulation/checks`, which check the library itself against what Linux allows.

use std::process::Command;

use anyhow::{Result, ensure};
use tempfile::TempDir;

use super::library::{self, FLAGS, SOURCES};

/// Runs the check of one part, such as `disk`.
///
/// # Errors
///
/// When the check fails, or cannot be built.
pub fn check_library(part: &str) -> Result<()> {
    let scratch = TempDir::new()?;
    let program = scratch.path().join("check");
    let mut compiler = Command::new("cc");
    compiler.args(FLAGS).arg(format!("{SOURCES}/checks/{part}.c")).arg("-o").arg(&program);
    ensure!(compiler.status()?.success(), "the check of the {part} does not compile");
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
