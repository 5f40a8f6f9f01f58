//! Says what a command leaves out because this machine cannot run it. The command may still succeed, but
//! `release` and `nightly` do not count that as a pass.

use std::fmt;
use std::fs::OpenOptions;
use std::io::Write;

use anyhow::{Context, Result};

/// Names a file, to which each note adds a line.
pub(crate) const VARIABLE: &str = "XTASK_LEFT_OUT";
/// The exit code for [`Unable`], as in Automake's tests.
pub(crate) const UNABLE: u8 = 77;

/// The error of a command that this machine cannot run at all.
#[derive(Debug)]
pub(crate) struct Unable(pub(crate) &'static str);

impl fmt::Display for Unable {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(self.0)
    }
}

/// Prints what is left out and why, and adds it to the file in [`VARIABLE`].
pub(crate) fn note(text: &str) -> Result<()> {
    say!("Left out: {text}");
    let Some(path) = std::env::var_os(VARIABLE) else { return Ok(()) };
    let file = OpenOptions::new().create(true).append(true).open(path);
    let line = text.lines().next().unwrap_or_default();
    file.and_then(|mut file| writeln!(file, "{line}")).context("noting what is left out")
}
