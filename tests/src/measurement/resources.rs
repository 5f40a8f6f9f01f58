//! The resources that a process holds, for tests that look for leaks.

use std::fs;

use crate::Process;

/// A sample from `/proc`.
#[derive(Debug, Clone, Copy)]
pub struct Resources {
    /// Connections and listeners.
    pub sockets: usize,
    /// All file descriptors, including sockets.
    pub files: usize,
    /// Threads, including idle ones.
    pub threads: usize,
    /// Resident anonymous memory.
    pub memory_kib: usize,
}

impl Resources {
    /// Takes a sample.
    ///
    /// # Panics
    ///
    /// If the process has exited.
    pub fn of(process: &Process) -> Resources {
        let directory = format!("/proc/{}", process.id());
        let status = fs::read_to_string(format!("{directory}/status")).expect("the process runs");
        let memory = status.lines().find_map(|line| line.strip_prefix("RssAnon:"));
        let memory = memory.and_then(|text| text.split_whitespace().next()?.parse().ok());
        Resources {
            sockets: process.sockets(),
            files: fs::read_dir(format!("{directory}/fd")).expect("the process runs").count(),
            threads: process.threads(),
            memory_kib: memory.expect("the process runs"),
        }
    }

    /// Whether no resource exceeds `baseline` by more than `spare`.
    pub fn is_within(self, baseline: Resources, spare: Resources) -> bool {
        self.sockets <= baseline.sockets + spare.sockets
            && self.files <= baseline.files + spare.files
            && self.threads <= baseline.threads + spare.threads
            && self.memory_kib <= baseline.memory_kib + spare.memory_kib
    }
}
