//! What the alias `cargo xtask` runs: installs what the command needs, builds xtask, and becomes it.

use std::env;
use std::io::{self, Write};
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Command, ExitCode};

use xtask_launcher::{DEV_BUILD, cargo, go, host, say};

fn main() -> ExitCode {
    let error = match xtask() {
        Ok(mut xtask) => xtask.args(env::args_os().skip(1)).exec(),
        Err(error) => error,
    };
    let _ = writeln!(io::stderr(), "error: {error}");
    ExitCode::FAILURE
}

fn xtask() -> io::Result<Command> {
    let arguments: Vec<_> = env::args_os().skip(1).collect();
    host::provide(&Vec::from_iter(arguments.iter().filter_map(|argument| argument.to_str())))?;
    // The build may replace this program's file.
    let mut xtask = Command::new(env::current_exe()?.with_file_name("xtask"));
    if !Path::new(xtask.get_program()).exists() {
        say!("Downloading the Rust dependencies");
        // Without a network, the build may still have all that it needs.
        cargo().args(["fetch", "--quiet", "--target=host-tuple"]).status()?;
        say!("Building xtask");
    }
    if !cargo().args(DEV_BUILD).arg("--bin=xtask").status()?.success() {
        return Err(io::Error::other("the build of xtask failed"));
    }
    // xtask finds the checkout through this variable.
    let launcher = env::var_os("CARGO_MANIFEST_DIR").unwrap_or_default();
    xtask.envs(Path::new(&launcher).parent().map(|directory| ("CARGO_MANIFEST_DIR", directory)));
    xtask.env("PATH", go::search_path()?);
    Ok(xtask)
}
