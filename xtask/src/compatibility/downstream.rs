//! Builds and runs a program in another workspace, which takes the crates from a git URL.

use std::fs;
use std::process::Command;

use anyhow::{Context, Result, ensure};

use crate::checkout::Checkout;
use crate::{cargo, native_config};

const CRATES: [&str; 5] =
    ["etcd-config", "etcd-membership", "etcd-raft", "etcd-storage", "etcd-transport"];

const PROGRAM: &str = "crates/etcd-server/examples/six_crates.rs";
/// It is only built, since it waits for commands.
const RAFT_EXAMPLE: &str = "crates/etcd-raft/examples/key_value_store.rs";

/// Builds [`RAFT_EXAMPLE`] and runs [`PROGRAM`] against the last commit, outside of the reach of `.cargo/config.toml`.
pub(super) fn run(checkout: &Checkout) -> Result<()> {
    say!("Packaging the crates");
    cargo::run(&checkout.root, &["package", "--workspace", "--no-verify", "--quiet"])?;

    say!("Running a program of another workspace");
    let workspace = tempfile::tempdir()?;
    let source = format!("git = {:?}", format!("file://{}", checkout.root.display()));
    let mut manifest = format!(
        "[package]\nname = 'downstream'\nedition = '2024'\n[workspace]\n[profile.dev]\ndebug = false\n\
         [dependencies]\ntempfile = '3'\ntokio = {{ version = '1', features = ['macros'] }}\n\
         tracing-subscriber = {{ version = '0.3', features = ['env-filter'] }}\n\
         etcd-server = {{ {source}, default-features = false }}\n"
    );
    manifest.extend(CRATES.map(|name| format!("{name} = {{ {source} }}\n")));
    fs::write(workspace.path().join("Cargo.toml"), manifest)?;
    fs::create_dir_all(workspace.path().join("src/bin"))?;
    fs::copy(checkout.root.join(RAFT_EXAMPLE), workspace.path().join("src/bin/store.rs"))?;
    fs::copy(checkout.root.join(PROGRAM), workspace.path().join("src/main.rs"))?;

    for arguments in [&["build"][..], &["run", "--bin=downstream"]] {
        let mut run = Command::new("cargo");
        run.args(arguments).arg("--quiet").current_dir(workspace.path());
        run.env("CARGO_TARGET_DIR", checkout.target.join("downstream"));
        run.env_remove("JEMALLOC_SYS_WITH_MALLOC_CONF");
        // This only saves the time of compiling RocksDB once more.
        if let Some(library) = native_config::library_directory(&checkout.root) {
            run.env("ROCKSDB_LIB_DIR", library).env("ROCKSDB_STATIC", "1");
        }
        ensure!(run.status().context("running cargo")?.success(), "cargo {} failed", arguments[0]);
    }
    Ok(())
}
