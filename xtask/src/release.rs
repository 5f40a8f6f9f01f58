//! `cargo xtask release`: runs [a table of commands](table) that build, check and package a release.
//!
//! Each attempt at a part is recorded with a key: a digest of its command, of git's ids of the files that it reads,
//! and of the files that it takes from other parts. A pass counts for as long as that key stays the same.

mod area;
mod part;
mod sources;
mod shared_target;
mod record;
mod progress;
mod report;
mod execution;
mod session;
mod table;
#[cfg(test)]
mod session_tests;

use std::os::unix::process::CommandExt;

use anyhow::{Result, ensure};

use crate::checkout::Checkout;
use crate::{cargo, test_all};
use session::Session;
use sources::Sources;

/// Options of `release`.
#[derive(clap::Args, Default)]
pub(crate) struct Options {
    /// Run only the parts whose names start so, such as `packages` or `scenario:`, and those that they need.
    /// The command still fails until all parts have passed.
    parts: Vec<String>,
}

/// Runs the parts that have not passed yet. Succeeds only if all have passed.
pub(crate) fn run(checkout: &Checkout, options: &Options) -> Result<()> {
    ensure!(rustix::process::geteuid().is_root(), "a release needs root: run this with sudo");
    let sources = Sources::read(&checkout.root)?;
    sources.require_clean()?;
    let for_faults = test_all::unmet_need(checkout, "torture::")?;
    let parts = table::parts(&sources, for_faults.as_deref())?;
    let session = Session::open(&checkout.target, &sources, &parts)?;
    if shared_target::take_over(&checkout.target, &sources)? {
        // This program, and so the table, may be the other checkout's too.
        let mut again = cargo::command(&checkout.root);
        return Err(again.args(["xtask", "release"]).args(&options.parts).exec().into());
    }
    session.run(&options.parts)
}
