//! Profiles a member's CPU usage with perf during a load, and draws a flame graph.

mod stacks;

use std::fs::{self, File};
use std::io::{BufReader, BufWriter};
use std::path::Path;
use std::process::Stdio;

use anyhow::{Context, Result, bail, ensure};
use inferno::collapse::Collapse;
use inferno::collapse::perf::{Folder, Options};
use inferno::flamegraph;
use tokio::process::Command;

use crate::load::LoadConfig;
use crate::profiler::stacks::Stacks;

/// Samples per second. An odd rate avoids sampling in lockstep with millisecond timers.
const FREQUENCY: &str = "499";
/// Unwinds with DWARF from the largest stack dump that perf allows. Async stacks are deep: a
/// quarter of this size truncates half of them.
const CALL_GRAPH: &str = "dwarf,65528";

/// Fails with installation advice if perf is missing.
pub(crate) fn check() -> Result<()> {
    let version = std::process::Command::new("perf").arg("--version").output();
    ensure!(
        version.is_ok_and(|output| output.status.success()),
        "perf is missing; on Debian it is in the package linux-perf, on Ubuntu in linux-tools"
    );
    Ok(())
}

/// Profiles a process during the middle 80% of a load's measurement. Writes `LOAD.svg`, `LOAD.txt`
/// and the raw `LOAD.perf` to `directory`.
pub(crate) async fn record(
    process: u32,
    load_config: LoadConfig,
    directory: &Path,
    load: &str,
) -> Result<()> {
    let name = file_name(load);
    fs::create_dir_all(directory).with_context(|| format!("creating {}", directory.display()))?;
    let data = directory.join(format!("{name}.perf"));
    tokio::time::sleep(load_config.warm_up + load_config.duration / 10).await;
    let seconds = (load_config.duration * 8 / 10).as_secs_f64();
    let output = Command::new("perf")
        .args(["record", "-F", FREQUENCY, "--call-graph", CALL_GRAPH, "-p", &process.to_string()])
        .arg("-o")
        .arg(&data)
        .args(["--", "sleep", &format!("{seconds:.1}")])
        .output()
        .await
        .context("running perf record")?;
    if !output.status.success() {
        let stderr = String::from_utf8_lossy(&output.stderr);
        bail!("perf record failed (is kernel.perf_event_paranoid too high?): {stderr}");
    }
    let (data, directory, load) = (data.clone(), directory.to_path_buf(), load.to_owned());
    tokio::task::spawn_blocking(move || draw(&data, &directory, &load)).await?
}

/// Converts a load's name to a file name without extension.
pub(crate) fn file_name(load: &str) -> String {
    let words = load.split(|letter: char| !letter.is_alphanumeric());
    words.filter(|word| !word.is_empty()).collect::<Vec<_>>().join("-").to_lowercase()
}

fn draw(data: &Path, directory: &Path, load: &str) -> Result<()> {
    // Inlined functions count towards their callers, because perf takes minutes to resolve them.
    let mut script = std::process::Command::new("perf")
        .args(["script", "--no-inline", "-F", "comm,pid,tid,time,event,ip,sym,dso", "-i"])
        .arg(data)
        .stdout(Stdio::piped())
        .stderr(Stdio::null())
        .spawn()
        .context("running perf script")?;
    let samples = BufReader::new(script.stdout.take().expect("the output is piped"));
    let mut folded = Vec::new();
    Folder::from(Options::default()).collapse(samples, &mut folded)?;
    let status = script.wait()?;
    ensure!(status.success(), "perf script failed: {status}");
    let folded = String::from_utf8_lossy(&folded);
    let stacks = Stacks::parse(&folded);
    ensure!(stacks.samples() > 0, "perf recorded no samples of the process");

    let name = file_name(load);
    fs::write(directory.join(format!("{name}.txt")), stacks.report())?;
    let graph = BufWriter::new(File::create(directory.join(format!("{name}.svg")))?);
    let mut options = flamegraph::Options::default();
    options.title = format!("The leader's processor time: {load}");
    flamegraph::from_lines(&mut options, folded.lines(), graph)?;
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_load_name_becomes_a_file_name() {
        assert_eq!(file_name("put, 1 KiB, random keys"), "put-1-kib-random-keys");
        assert_eq!(file_name("get"), "get");
    }
}
