//! Reads the CPU time, disk writes and memory of processes from `/proc`.

use std::fs;
use std::ops::Sub;

use anyhow::{Context, Result};

/// Where the user and system times are among the fields of `stat` after the command name.
const OWN_TIMES: usize = 11;
const CHILDREN_TIMES: usize = 13;

/// The total resource usage of some processes since they started.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub(crate) struct Usage {
    /// User and system time.
    pub(crate) cpu_seconds: f64,
    /// Bytes sent to the storage layer, including delayed writeback from the page cache.
    pub(crate) written_bytes: u64,
}

impl Usage {
    pub(crate) fn of(process: u32) -> Result<Usage> {
        let io = read(process, "io")?;
        let written = io.lines().find_map(|line| line.strip_prefix("write_bytes: "));
        let written_bytes = written.context("the kernel counts no written bytes")?.parse()?;
        Ok(Usage { cpu_seconds: cpu_seconds(process, OWN_TIMES)?, written_bytes })
    }

    pub(crate) fn of_all(processes: impl IntoIterator<Item = u32>) -> Result<Usage> {
        let mut sum = Usage::default();
        for process in processes {
            let usage = Usage::of(process)?;
            sum.cpu_seconds += usage.cpu_seconds;
            sum.written_bytes += usage.written_bytes;
        }
        Ok(sum)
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
            written_bytes: self.written_bytes - earlier.written_bytes,
        }
    }
}

/// The CPU time of the children of this process that have ended.
pub(crate) fn children_cpu_seconds() -> Result<f64> {
    cpu_seconds(std::process::id(), CHILDREN_TIMES)
}

fn cpu_seconds(process: u32, first_field: usize) -> Result<f64> {
    let stat = read(process, "stat")?;
    // The command name is in parentheses.
    let fields = stat.rsplit(") ").next().unwrap_or_default();
    let ticks = fields.split_whitespace().skip(first_field).take(2).map(str::parse::<u64>);
    let ticks: u64 = ticks.sum::<Result<_, _>>().context("reading a process's times")?;
    Ok(ticks as f64 / rustix::param::clock_ticks_per_second() as f64)
}

/// Bytes of memory that the process has resident.
pub(crate) fn resident_bytes(process: u32) -> Result<u64> {
    let status = read(process, "status")?;
    let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:"));
    let kibibytes = line.and_then(|line| line.split_whitespace().next());
    let kibibytes: u64 = kibibytes.context("the process status has no VmRSS")?.parse()?;
    Ok(kibibytes << 10)
}

fn read(process: u32, file: &str) -> Result<String> {
    let path = format!("/proc/{process}/{file}");
    fs::read_to_string(&path).with_context(|| format!("reading {path}"))
}
