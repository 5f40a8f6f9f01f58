//! The metrics of a process that runs no member.

use prometheus::Registry;

use super::process;
use crate::Metrics;
use crate::state::metrics::families;

impl Metrics {
    /// Registers only the metrics of the process: its memory, processor time and files.
    ///
    /// # Panics
    /// If the registry has them.
    pub fn register_process(registry: &Registry) {
        families::register(registry, "process", process::collect);
    }
}
