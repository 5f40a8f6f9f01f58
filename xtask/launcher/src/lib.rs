//! The build settings that the launcher and xtask must agree on.

/// Cargo's arguments for a build with the features of the tests.
pub const DEV_BUILD: [&str; 2] = ["build", "--workspace"];

/// Cargo's arguments for a build in the `quick` profile.
///
/// All packages are selected for each binary. Cargo then gives their common dependencies the same
/// features, and compiles each once. Only xtask is built without its default features.
pub const QUICK_BUILD: [&str; 8] = [
    "build",
    "--profile=quick",
    "--package=xtask",
    "--package=etcd-server",
    "--package=etcdctl",
    "--package=etcdutl",
    "--no-default-features",
    "--features=etcd-server/default,etcdutl/default",
];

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
