//! What happens before anything long begins: [`host`] installs what a command needs. The crate also
//! has the build settings that the launcher and xtask must agree on.

#[macro_use]
mod output;
pub mod cache;
mod prerequisite;
mod apt;
pub mod go;
pub mod host;

/// Cargo's arguments for a build in the `dev` profile.
///
/// The whole workspace is selected for each binary. Cargo then gives all dependencies the features
/// that they have in the tests, and compiles each once.
pub const DEV_BUILD: [&str; 2] = ["build", "--workspace"];

/// A script that unpacks a package of Debian 12, for the programs that the tests fetch.
pub const UNPACK_DEBIAN: &str = include_str!("unpack_debian.sh");

/// Returns a cargo command without the variables in which `cargo run` describes this program.
///
/// Some build scripts depend on them, and would rerun whenever the user switches between
/// `cargo xtask` and plain `cargo`.
pub fn cargo() -> std::process::Command {
    let program = std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into());
    let mut command = std::process::Command::new(program);
    for (name, _) in std::env::vars_os() {
        let text = name.to_string_lossy();
        if text.starts_with("CARGO_PKG_") || text.starts_with("CARGO_MANIFEST_") {
            command.env_remove(&name);
        }
    }
    command
}
