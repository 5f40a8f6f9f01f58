//! `cargo xtask codegen`: runs xtask-codegen, a separate crate because only it needs the heavy
//! protobuf libraries.

use anyhow::Result;

use crate::cargo;
use crate::checkout::Checkout;

/// Regenerates the code.
pub(crate) fn generate(checkout: &Checkout) -> Result<()> {
    cargo::run(&checkout.root, &["run", "--quiet", "--package", "xtask-codegen"])
}

/// Fails if the committed code is out of date.
pub(crate) fn check(checkout: &Checkout) -> Result<()> {
    cargo::run(&checkout.root, &["run", "--quiet", "--package", "xtask-codegen", "--", "--check"])
}
