//! Metrics of the process, read from `/proc`.

use std::fs;

use prometheus::Registry;
use rustix::process::{Resource, getrlimit};

use crate::families;
use crate::families::{Families, Labels};

/// The unit of times in `/proc`: the kernel's `USER_HZ`, which is 100 on all architectures here.
const TICKS_PER_SECOND: f64 = 100.0;

/// Registers the memory, the processor time and the files of this process.
///
/// # Panics
/// If the registry has them.
pub fn register(registry: &Registry) {
    families::register(registry, "process", collect);
}

/// Adds the metrics whose files can be read.
fn collect(families: &mut Families) {
    let used = fs::read_dir("/proc/self/fd").map(|files| files.count() as f64);
    let limit = getrlimit(Resource::Nofile).current.map(|limit| limit as f64);
    for (name, help, value) in [
        ("os_fd_used", "Open files.", used.as_ref().ok().copied()),
        ("os_fd_limit", "The limit of open files.", limit),
        ("process_open_fds", "Open files.", used.as_ref().ok().copied()),
        ("process_max_fds", "The limit of open files.", limit),
    ] {
        families.gauges(name, help, value.map(|value| (Labels::new(), value)));
    }
    collect_memory(families);
    collect_time(families);
    collect_network(families);
}

fn collect_memory(families: &mut Families) {
    let status = fs::read_to_string("/proc/self/status").unwrap_or_default();
    let kilobytes = |name: &str| {
        let line = status.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(':'))?;
        line.trim().strip_suffix("kB")?.trim().parse::<f64>().ok()
    };
    // "Unlimited" is reported as the largest number, as in the Go client of Prometheus.
    let limit = getrlimit(Resource::As).current.map_or(u64::MAX as f64, |limit| limit as f64);
    let bytes = |name| kilobytes(name).map(|kilobytes| kilobytes * 1024.0);
    for (name, help, value) in [
        ("process_resident_memory_bytes", "Resident memory, in bytes.", bytes("VmRSS")),
        ("process_virtual_memory_bytes", "Virtual memory, in bytes.", bytes("VmSize")),
        ("process_virtual_memory_max_bytes", "The limit of virtual memory, in bytes.", Some(limit)),
    ] {
        families.gauges(name, help, value.map(|value| (Labels::new(), value)));
    }
}

fn collect_time(families: &mut Families) {
    let stat = fs::read_to_string("/proc/self/stat").unwrap_or_default();
    // The name of the process is in parentheses, and may contain spaces and parentheses.
    let fields: Vec<f64> = match stat.rsplit_once(')') {
        Some((_, rest)) => rest.split_whitespace().map(|f| f.parse().unwrap_or(0.0)).collect(),
        None => return,
    };
    // `utime`, `stime` and `starttime`, counted from the third field.
    let (Some(user), Some(system), Some(start)) = (fields.get(11), fields.get(12), fields.get(19))
    else {
        return;
    };
    let seconds = (user + system) / TICKS_PER_SECOND;
    families.float_counter("process_cpu_seconds_total", "CPU time, in seconds.", seconds);
    let boot = fs::read_to_string("/proc/stat").unwrap_or_default();
    let boot = boot.lines().find_map(|line| line.strip_prefix("btime ")?.parse::<f64>().ok());
    families.gauges(
        "process_start_time_seconds",
        "Unix time of the process's start, in seconds.",
        boot.map(|boot| (Labels::new(), boot + start / TICKS_PER_SECOND)),
    );
}

/// Bytes of all sockets in the process's network namespace.
fn collect_network(families: &mut Families) {
    let text = fs::read_to_string("/proc/self/net/netstat").unwrap_or_default();
    let mut lines = text.lines().filter_map(|line| line.strip_prefix("IpExt:"));
    let (Some(names), Some(values)) = (lines.next(), lines.next()) else { return };
    let numbers = names.split_whitespace().zip(values.split_whitespace());
    let numbers: Vec<_> = numbers.collect();
    for (name, direction) in [("InOctets", "receive"), ("OutOctets", "transmit")] {
        let found = numbers.iter().find(|(known, _)| *known == name);
        if let Some(bytes) = found.and_then(|(_, bytes)| bytes.parse::<f64>().ok()) {
            let name = format!("process_network_{direction}_bytes_total");
            families.float_counter(&name, "Bytes on the network.", bytes);
        }
    }
}
