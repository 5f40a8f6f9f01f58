//! Builds the server on a machine that may have nothing but Rust.

use std::path::PathBuf;

use anyhow::Result;

use crate::cargo::{self, Profile};
use crate::checkout::Checkout;
use crate::{host, rocksdb};

/// Provides the compilers and RocksDB, builds the server, and returns its path.
pub(crate) fn run(checkout: &Checkout, profile: Profile) -> Result<PathBuf> {
    host::provide(host::BUILD)?;
    rocksdb::provide(checkout)?;
    cargo::build_server(&checkout.root, profile)
}
