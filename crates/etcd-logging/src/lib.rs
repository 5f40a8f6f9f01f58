//! Logging in etcd's formats: one JSON object per line, or text.
//!
//! [`init`] sends the events of `tracing` to the configured outputs. With [`init_non_blocking`], no
//! thread that logs waits for them.
//!
//! Never in this crate: the decision that something is worth logging.
//!
#![cfg_attr(any(doc, doctest), doc = include_str!("../README.md"))]

mod timestamp;
mod repeats;
mod format;
mod rotation;
mod queue;
mod flush_guard;
mod subscriber;

pub use flush_guard::FlushGuard;
pub use repeats::REMINDER_INTERVAL;
pub use rotation::RotatingFile;
pub use subscriber::{init, init_non_blocking, init_stderr};

/// The target of events with etcd's level `fatal`, after which the process exits.
pub const FATAL: &str = "fatal";
