//! The conditions of the host.

use std::path::Path;

use anyhow::Result;

use super::host::Host;
use super::{disks, files, network, process};

/// Something unusual about a host, under which etcd serves.
#[derive(Clone, Copy)]
pub struct Condition {
    /// What is unusual.
    pub name: &'static str,
    trial: fn(&mut Host) -> Result<()>,
}

/// All conditions.
pub const CONDITIONS: [Condition; 15] = [
    row("only the blocks for root are free", disks::blocks_reserved_for_root),
    row("only the blocks for its user are free", disks::blocks_reserved_for_the_user),
    row("no free inode", disks::no_free_inode),
    row("the old process holds the volume", files::locked_by_the_old_process),
    row("foreign files in the data directory", files::foreign_files_in_the_data_dir),
    row("foreign files in a new --wal-dir", files::foreign_files_in_the_wal_dir),
    row("one start as root", files::one_start_as_root),
    row("a read-only root", files::read_only_root),
    row("[::] without IPv6", network::no_ipv6),
    row("its name resolves late", network::late_name),
    row("no /proc", process::no_proc),
    row("one processor", process::one_processor),
    row("few descriptors", process::few_descriptors),
    row("the clock starts in 1970", process::clock_in_1970),
    row("the clock jumps by a year", process::clock_jumps),
];

const fn row(name: &'static str, trial: fn(&mut Host) -> Result<()>) -> Condition {
    Condition { name, trial }
}

impl Condition {
    /// Runs a lone member of `program` under this condition.
    ///
    /// # Errors
    ///
    /// The member does not start, take writes or restart.
    ///
    /// # Panics
    ///
    /// When this machine cannot set the condition up.
    pub fn run_on(self, program: &Path) -> Result<()> {
        (self.trial)(&mut Host::new(program))
    }
}
