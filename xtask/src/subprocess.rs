//! Runs other programs, and includes their output in the error if they fail.

use std::process::Command;

use anyhow::{Context, Result, bail};

/// Runs the command and returns its stdout. Fails unless it exits successfully.
pub(crate) fn output(command: &mut Command) -> Result<String> {
    let output = command.output().with_context(|| format!("running {command:?}"))?;
    let printed = String::from_utf8_lossy(&output.stdout).into_owned();
    if !output.status.success() {
        let errors = String::from_utf8_lossy(&output.stderr);
        bail!("{command:?} failed: {}\n{printed}{errors}", output.status);
    }
    Ok(printed)
}

/// Like [`output`], but discards stdout.
pub(crate) fn run_checked(command: &mut Command) -> Result<()> {
    output(command).map(|_| ())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_error_includes_the_output() {
        let error = run_checked(Command::new("ls").arg("/no such place")).unwrap_err().to_string();
        assert!(error.contains("/no such place"), "{error}");
        assert_eq!(output(Command::new("echo").arg("hello")).unwrap(), "hello\n");
    }
}
