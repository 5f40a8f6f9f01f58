//! Runs whole clusters of the real programs under one seed.
//!
//! The library in `tests/simulation` is preloaded into each process of a run. It lets one thread run at a time, and
//! simulates time, TCP and the durability of files. The *launcher* is an ordinary process. For each seed it starts
//! this program again under the library, as the *driver*. The driver starts the members, and runs the nemesis, the
//! clients and the checkers of [`torture`](crate::torture) as they are.

mod control;
mod options;
mod machines;
mod disks;
mod plan;
mod counts;
mod driver;
mod library;
mod self_check;
mod stalls;
mod member_logs;
mod launcher;
mod campaign;

pub use campaign::run;
pub use driver::{drive, is_driver};
pub use options::Options;
pub use self_check::check_library;
