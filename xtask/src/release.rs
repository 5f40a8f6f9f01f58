//! `cargo xtask release`: checks the packages in `target/dist`, and writes a report beside them.
//! `cargo xtask nightly` runs the checks that it leaves out, in turns.

mod part;
mod runner;
mod table;
mod packages;
mod report;

use std::fs::{self, File};
use std::path::Path;
use std::time::{Instant, SystemTime, UNIX_EPOCH};

use anyhow::{Context, Result, ensure};

use crate::checkout::Checkout;
use packages::Packages;
use runner::Runner;

const DAY_SECONDS: u64 = 24 * 60 * 60;

/// Runs each part once, whatever the others' results. Succeeds only if all have passed.
pub(crate) fn run(checkout: &Checkout) -> Result<()> {
    let start = Instant::now();
    let work = checkout.target.join("release-check");
    let _lock = take_directory(&work)?;
    let dist = checkout.target.join("dist");
    let packages = Packages::verify(&checkout.root, &dist)?;
    let file = dist.join(report::FILE);
    fs::write(&file, report::UNFINISHED)?;
    let server = packages::unpack(&dist, &work.join("programs"))?;
    let runner = Runner { root: &checkout.root, logs: &work, server: Some(&server), limit: "1h" };
    let mut outcomes = runner.run(table::ALONE, 1);
    outcomes.extend(runner.run(table::WAITING, table::WAITING_AT_ONCE));
    let is_unchanged = Packages::verify(&checkout.root, &dist).is_ok_and(|now| now == packages);
    let report = report::Report { packages, is_unchanged, outcomes, elapsed: start.elapsed() };
    fs::write(&file, report.text()).with_context(|| format!("writing {}", file.display()))?;
    say!("\n{}\nThis is {}. The logs are in {}", report.text(), file.display(), work.display());
    ensure!(report.has_passed(), "the release has not passed");
    Ok(())
}

/// Runs new seeds of the simulation, and then the parts of tonight, or of the night with this number.
pub(crate) fn run_nightly(checkout: &Checkout, night: Option<usize>) -> Result<()> {
    let day = SystemTime::now().duration_since(UNIX_EPOCH)?.as_secs() / DAY_SECONDS;
    let nights = table::NIGHTS.len();
    let night = night.unwrap_or(usize::try_from(day)? % nights + 1);
    ensure!((1..=nights).contains(&night), "the nights are numbered from 1 to {nights}");
    let logs = checkout.target.join("nightly");
    let _lock = take_directory(&logs)?;
    say!("Night {night} of {nights}");
    let runner = Runner { root: &checkout.root, logs: &logs, server: None, limit: "5h" };
    let mut outcomes = runner.run(table::SIMULATION, 1);
    outcomes.extend(runner.run(table::NIGHTS[night - 1], 1));
    ensure!(outcomes.iter().all(|it| it.problem.is_none()), "night {night} has not passed");
    Ok(())
}

/// Empties the directory of a run, and keeps other runs out until the returned file is closed.
fn take_directory(directory: &Path) -> Result<File> {
    ensure!(rustix::process::geteuid().is_root(), "these checks need root: run this with sudo");
    let lock = File::create(directory.with_extension("lock"))?;
    lock.try_lock().with_context(|| format!("another run uses {}", directory.display()))?;
    if directory.exists() {
        fs::remove_dir_all(directory).context("removing the files of the last run")?;
    }
    fs::create_dir(directory)?;
    Ok(lock)
}
