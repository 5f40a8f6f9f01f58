//! The way of a command into the log.

pub(crate) mod command;
pub(crate) mod proposer;
pub(crate) mod quota;
pub(crate) mod client_writes;
pub(crate) mod history_guard;
pub(crate) mod history_booking;
pub(crate) mod kept_values;
pub(crate) mod cancellation;
#[cfg(test)]
mod quota_tests;
