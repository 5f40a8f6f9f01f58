//! Runs a lone member on unusual hosts. Under each [`Condition`] it must start, take writes and restart.

mod host;
mod mount;
mod disks;
mod files;
mod network;
mod process;
mod table;

pub use mount::Mount;
pub use table::{CONDITIONS, Condition};
