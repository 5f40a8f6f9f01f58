//! `cargo xtask codegen`: generates etcd-proto's code, and the manual's lists and plots.
//!
//! The former is xtask-codegen's work, a separate crate because only it needs the heavy protobuf
//! libraries.

mod flags;
mod metrics;
mod plots;

use std::fs;
use std::path::PathBuf;

use anyhow::{Context, Result, ensure};

use crate::checkout::Checkout;
use crate::{cargo, server_build, subprocess};

/// Options of `codegen`.
#[derive(clap::Args)]
pub(crate) struct Options {
    /// Only check that the committed files are up to date.
    #[arg(long)]
    pub(crate) check: bool,
    /// Generate only the manual's files, from this prebuilt server.
    #[arg(long)]
    pub(crate) server: Option<PathBuf>,
}

/// Writes or checks the generated files.
pub(crate) fn run(checkout: &Checkout, options: &Options) -> Result<()> {
    let server = match &options.server {
        Some(server) => std::path::absolute(server)?,
        None => {
            proto(checkout, options)?;
            server_build::run(checkout, cargo::Profile::Dev)?
        }
    };
    let manual = checkout.root.join("deploy/manual");
    let figures = fs::read_to_string(manual.join("performance.md")).context("performance.md")?;
    let files = [
        ("flags.md", flags::page(&server)?),
        ("metrics.md", metrics::page(&server, &checkout.target.join("codegen-member"))?),
        ("plots/throughput.svg", plots::draw(&figures, "Throughput", "more is better")?),
        ("plots/cost.svg", plots::draw(&figures, "Cost", "less is better")?),
    ];
    for (name, fresh) in files {
        let path = manual.join(name);
        if fs::read_to_string(&path).unwrap_or_default() != fresh {
            ensure!(!options.check, "{} is stale; run `cargo xtask codegen`", path.display());
            fs::write(&path, fresh).context(name)?;
        }
    }
    Ok(())
}

/// Writes or checks only etcd-proto's code.
fn proto(checkout: &Checkout, options: &Options) -> Result<()> {
    let mut generator = cargo::build_program(&checkout.root, "xtask-codegen")?;
    generator.env("CARGO_MANIFEST_DIR", checkout.root.join("xtask/codegen"));
    subprocess::run_checked(generator.args(options.check.then_some("--check")))
}
