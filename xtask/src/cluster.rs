//! A local development cluster of real server processes.
//!
//! Its state is in `target/cluster`: `cluster.json` lists the members, and each member has a
//! directory with its data and its log.

mod member;
mod certificates;
mod topology;
mod state_file;
mod config_files;
mod plan;
mod process;
mod client;
mod report;
mod readiness;
mod up;
mod commands;

pub(crate) use commands::{down, kill, restart, status};
pub(crate) use plan::UpOptions;
pub(crate) use up::up;

use anyhow::{Context, Result};

/// Runs a future on a single-threaded runtime.
fn block_on<T>(work: impl Future<Output = Result<T>>) -> Result<T> {
    tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .context("starting the runtime")?
        .block_on(work)
}
