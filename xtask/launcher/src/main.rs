//! What the alias `cargo xtask` runs: builds xtask, and becomes it.
//!
//! For the cluster commands, xtask shares its libraries with the server that `cluster-up` builds.
//! For all others it shares them with the tests.

use std::env;
use std::io::{self, Write};
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Command, ExitCode};

use xtask_launcher::{DEV_BUILD, QUICK_BUILD, cargo};

fn main() -> ExitCode {
    let error = match xtask() {
        Ok(mut xtask) => xtask.args(env::args_os().skip(1)).exec(),
        Err(error) => error,
    };
    let _ = writeln!(io::stderr(), "error: starting xtask: {error}");
    ExitCode::FAILURE
}

fn xtask() -> io::Result<Command> {
    let name = env::args_os().nth(1).unwrap_or_default();
    let (build, program): (&[&str], _) = match name.to_string_lossy().starts_with("cluster-") {
        true => (&QUICK_BUILD, "../quick/xtask"),
        false => (&DEV_BUILD, "xtask"),
    };
    // The build may replace this program's file.
    let mut xtask = Command::new(env::current_exe()?.with_file_name(program));
    if !cargo().args(build).arg("--bin=xtask").status()?.success() {
        return Err(io::Error::other("its build failed"));
    }
    // xtask finds the checkout through this variable.
    let launcher = env::var_os("CARGO_MANIFEST_DIR").unwrap_or_default();
    xtask.envs(Path::new(&launcher).parent().map(|directory| ("CARGO_MANIFEST_DIR", directory)));
    Ok(xtask)
}
