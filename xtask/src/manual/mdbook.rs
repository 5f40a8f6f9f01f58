//! Installs mdBook into the target directory, once.

use std::path::PathBuf;
use std::process::Command;

use anyhow::Result;

use crate::checkout::Checkout;
use crate::fetch;
use crate::left_out::Unable;
use crate::subprocess::run_checked;

/// The newest release of this series is installed.
const SERIES: &str = "0.5";

/// Returns conda-forge's mdBook. On a machine without micromamba, Cargo compiles it instead.
pub(super) fn provide(checkout: &Checkout) -> Result<PathBuf> {
    let prefix = checkout.target.join("mdbook");
    let package = format!("mdbook={SERIES}");
    let packages = [package.as_str()];
    match fetch::conda(prefix.clone(), &packages) {
        Err(error) if error.is::<Unable>() => fetch::once(prefix, &packages, |prefix| {
            say!("Compiling mdBook, which takes a few minutes. With micromamba, it is downloaded");
            let mut install = Command::new("cargo");
            install.args(["install", "--locked", "--debug", &format!("mdbook@^{SERIES}")]);
            run_checked(install.arg("--root").arg(prefix))
        }),
        fetched => fetched,
    }
    .map(|prefix| prefix.join("bin/mdbook"))
}
