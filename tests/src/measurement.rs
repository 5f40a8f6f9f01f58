//! Measures time, and what a member holds.

pub(crate) mod resources;
pub(crate) mod send_queues;
pub(crate) mod slowdown;
pub mod metrics;
pub mod machine_clock;
pub mod latency;
