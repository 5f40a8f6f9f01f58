//! `cargo xtask dist-check`: installs and runs what `dist` made for this machine's architecture.

use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, ensure};

use super::image::check_programs;
use super::scenarios::{self, BARE_ROOTS, PACKAGES, PURGE};
use super::{chart, clear};
use crate::checkout::Checkout;
use crate::debootstrap::Debootstrap;
use crate::dist::{find, find_by_end, verify_checksums};
use crate::subprocess::{output, run_checked};
use crate::timings::Timings;

/// Options of `dist-check`.
#[derive(clap::Args)]
pub(crate) struct Options {
    #[command(flatten)]
    debian: Debootstrap,
    /// Leave out the fresh Debian, which takes most of the time.
    #[arg(long)]
    without_debootstrap: bool,
}

/// Checks the archive, the image, the chart and the Debian package.
pub(crate) fn run(checkout: &Checkout, options: &Options) -> Result<()> {
    ensure!(rustix::process::geteuid().is_root(), "debootstrap needs root: run this with sudo");
    let dist = checkout.target.join("dist");
    verify_checksums(&dist)?;
    let scratch = checkout.target.join("dist-check");
    clear(&scratch)?;
    scenarios::lay_out_release(checkout, &dist, &scratch)?;
    Timings::run_and_report(|timings| {
        timings.part("image", || unpack_image(&find(&dist, "oci")?, &scratch.join("bundle")))?;
        timings.part(BARE_ROOTS, || scenarios::run_scenario(&scratch, BARE_ROOTS))?;
        timings.part("chart", || chart::check_archive(checkout, &find_by_end(&dist, ".tgz")?))?;
        // The page names the files for amd64.
        if cfg!(target_arch = "x86_64") {
            timings.part("commands", || scenarios::run_scenario(&scratch, PACKAGES))?;
        }
        if options.without_debootstrap {
            return Ok(());
        }
        timings.part("debootstrap", || {
            options.debian.install(&scratch.join("debian-fresh"), &["systemd"])
        })?;
        timings.part(PURGE, || scenarios::run_scenario(&scratch, PURGE))
    })?;
    fs::remove_dir_all(&scratch).context("removing the installed systems")
}

/// Has umoci verify the image and unpack it into `bundle`, and checks its programs.
fn unpack_image(layout: &Path, bundle: &Path) -> Result<()> {
    let tag = output(Command::new("umoci").args(["list", "--layout"]).arg(layout))?;
    let image = format!("{}:{}", layout.display(), tag.trim());
    run_checked(Command::new("umoci").args(["unpack", "--image", &image]).arg(bundle))?;
    check_programs(&bundle.join("rootfs"))
}
