//! The sections of the configuration: each file has a section's struct and its rows of the table.

pub(crate) mod member;
pub(crate) mod clustering;
pub(crate) mod discovery;
pub(crate) mod tls;
pub(crate) mod security;
pub(crate) mod audit;
pub(crate) mod auth;
pub(crate) mod backup;
pub(crate) mod monitoring;
pub(crate) mod rotation;
pub(crate) mod logging;
pub(crate) mod tracing;
pub(crate) mod tuning;
pub(crate) mod role;
pub(crate) mod limits;
pub(crate) mod unsafe_flags;
pub(crate) mod process;
