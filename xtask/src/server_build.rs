//! Builds the server and its tools on a machine that may have nothing but Rust.

use std::path::PathBuf;

use anyhow::Result;

use crate::cargo::{self, Profile};
use crate::checkout::Checkout;
use crate::rocksdb;

const SERVER: &str = "etcd-server";

/// Provides RocksDB, builds the server, and returns its path.
pub(crate) fn run(checkout: &Checkout, profile: Profile) -> Result<PathBuf> {
    build(checkout, profile, &[SERVER])
}

/// Like [`run`], and also builds etcdctl and etcdutl into the server's directory.
pub(crate) fn with_tools(checkout: &Checkout, profile: Profile) -> Result<PathBuf> {
    build(checkout, profile, &[SERVER, "etcdctl", "etcdutl"])
}

fn build(checkout: &Checkout, profile: Profile, names: &[&str]) -> Result<PathBuf> {
    rocksdb::provide(checkout)?;
    Ok(cargo::build(&checkout.root, profile, names)?.join(SERVER))
}
