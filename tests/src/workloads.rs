//! Workloads, and the records by which their results are checked.

pub mod history;
pub mod churn;
pub mod contents;
pub mod watch_recorder;
pub mod lease_expiry;
