//! Reads the CPU time, disk writes and memory of processes.

use std::fs;
use std::ops::Sub;
use std::time::Duration;

use anyhow::{Context, Result};
use nix::sys::resource::{UsageWho, getrusage};
use nix::sys::time::TimeValLike as _;
use nix::time::clock_getcpuclockid;
use nix::unistd::Pid;

/// The total resource usage of some processes since they started.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub(crate) struct Usage {
    /// User and system time.
    pub(crate) cpu_seconds: f64,
    /// Bytes that the whole machine has sent to its disks, or that wait for them in the page cache.
    pub(crate) written_bytes: u64,
}

impl Usage {
    pub(crate) fn of(process: u32) -> Result<Usage> {
        Usage::of_all([process])
    }

    pub(crate) fn of_all(processes: impl IntoIterator<Item = u32>) -> Result<Usage> {
        let seconds = processes.into_iter().map(cpu_seconds);
        Ok(Usage { cpu_seconds: seconds.sum::<Result<_>>()?, written_bytes: written_bytes()? })
    }

    /// Returns the usage of this process, the load generator.
    pub(crate) fn own() -> Result<Usage> {
        Usage::of(std::process::id())
    }
}

impl Sub for Usage {
    type Output = Usage;

    fn sub(self, earlier: Usage) -> Usage {
        Usage {
            cpu_seconds: self.cpu_seconds - earlier.cpu_seconds,
            // The dirty pages of a deleted file are never written.
            written_bytes: self.written_bytes.saturating_sub(earlier.written_bytes),
        }
    }
}

/// The `write_bytes` of a process would be wrong: they count a whole folio of the page cache, up to 2 MiB, when one
/// block of it is written, and leave out the file system's journal.
fn written_bytes() -> Result<u64> {
    let counters = fs::read_to_string("/proc/vmstat").context("reading /proc/vmstat")?;
    let counter = |name| {
        let number = counters.lines().find_map(|line| line.strip_prefix(name)?.parse::<u64>().ok());
        number.context("the kernel counts no written bytes")
    };
    Ok(counter("pgpgout ")? * 1024 + counter("nr_dirty ")? * rustix::param::page_size() as u64)
}

/// The CPU time of the children of this process that have ended.
pub(crate) fn children_cpu_seconds() -> Result<f64> {
    let usage = getrusage(UsageWho::RUSAGE_CHILDREN)?;
    Ok((usage.user_time() + usage.system_time()).num_microseconds() as f64 / 1e6)
}

fn cpu_seconds(process: u32) -> Result<f64> {
    let time =
        clock_getcpuclockid(Pid::from_raw(process.try_into()?)).and_then(|clock| clock.now());
    Ok(Duration::from(time.context("reading a process's time")?).as_secs_f64())
}

/// Bytes of memory that the process has resident.
pub(crate) fn resident_bytes(process: u32) -> Result<u64> {
    memory_bytes(process, "VmRSS:")
}

/// The most that the process had resident since its start, or since [`reset_peak`].
pub(crate) fn peak_resident_bytes(process: u32) -> Result<u64> {
    memory_bytes(process, "VmHWM:")
}

pub(crate) fn reset_peak(process: u32) -> Result<()> {
    fs::write(format!("/proc/{process}/clear_refs"), "5").context("resetting a peak of memory")
}

fn memory_bytes(process: u32, field: &str) -> Result<u64> {
    let status = read(process, "status")?;
    let line = status.lines().find_map(|line| line.strip_prefix(field));
    let kibibytes = line.and_then(|line| line.split_whitespace().next());
    let kibibytes: u64 =
        kibibytes.with_context(|| format!("the status has no {field}"))?.parse()?;
    Ok(kibibytes << 10)
}

fn read(process: u32, file: &str) -> Result<String> {
    let path = format!("/proc/{process}/{file}");
    fs::read_to_string(&path).with_context(|| format!("reading {path}"))
}
