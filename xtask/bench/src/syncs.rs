//! Counts the members' disk syncs: those of the log from a metric, and all of them with strace.
//!
//! strace's seccomp filter stops the process only at these system calls, but that still slows them down.
//! It therefore counts in separate runs that measure nothing else.

use std::net::SocketAddr;
use std::path::Path;
use std::process::{Command, Stdio};

use anyhow::Result;

use crate::client::metrics;

const LOG_SYNCS: &str = "etcd_disk_wal_fsync_duration_seconds_count";
const SYSCALLS: [&str; 3] = ["fsync", "fdatasync", "msync"];

/// The syncs of the members' logs since their starts, as the members count them.
pub(crate) async fn of_logs(members: &[SocketAddr]) -> Result<f64> {
    let mut syncs = 0.0;
    for member in members {
        syncs += metrics::read(*member, LOG_SYNCS).await?;
    }
    Ok(syncs)
}

/// Whether strace is installed.
pub(crate) fn can_be_counted() -> bool {
    let version = Command::new("strace").arg("--version").stdout(Stdio::null()).status();
    version.is_ok_and(|status| status.success())
}

/// Returns a command that runs the program and logs its syncs to `trace`. With `-D` the program
/// stays a direct child of this process, and strace exits with it.
pub(crate) fn traced(program: &Path, trace: &Path) -> Command {
    let mut command = Command::new("strace");
    command.args(["-D", "-f", "--seccomp-bpf", "-qq", "-o"]).arg(trace);
    command.arg("-e").arg(format!("trace={}", SYSCALLS.join(","))).arg("--").arg(program);
    command
}

/// Counts the syncs in strace's output. A call that overlaps with another thread's takes two lines;
/// the second one says "resumed" and is not counted.
pub(crate) fn count(trace: &str) -> u64 {
    let calls = trace.lines().filter_map(|line| {
        let (process, call) = line.split_once(' ')?;
        process.parse::<u32>().ok()?;
        call.trim_start().split_once('(').map(|(name, _)| name)
    });
    calls.filter(|name| SYSCALLS.contains(name)).count() as u64
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_resumed_sync_counts_once() {
        let trace = "\
17937 fdatasync(16)                     = 0
17937 fdatasync(16 <unfinished ...>
17940 fsync(7 <unfinished ...>
17937 <... fdatasync resumed>)          = 0
17940 <... fsync resumed>)              = 0
17941 msync(0x7f0000000000, 4096, MS_SYNC) = 0
";
        assert_eq!(count(trace), 4);
    }

    #[test]
    fn other_lines_are_ignored() {
        let trace = "\
17931 +++ killed by SIGKILL +++
17931 --- SIGTERM {si_signo=SIGTERM} ---
17931 sync_file_range(9, 0, 4096, 0)    = 0
17931 fsync_like(9)                     = 0
fsync(
";
        assert_eq!(count(trace), 0);
    }
}
