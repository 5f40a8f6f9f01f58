//! Traces requests: exports them as OpenTelemetry spans, and keeps recent ones in memory for debug
//! pages.
//!
//! - [`Spans`] creates traces. It has an [`ExportOptions`], a [`Recent`], or both.
//! - [`Request`] is the trace of one call: its steps, events and result.
//! - [`ApplyTimes`] tells traces when their commands were applied.
//! - [`Recent`] keeps the pending and the last requests of each service.
//!
//! Never in this crate: what a request means, its values, anything that may fail or delay it.
//!
#![cfg_attr(any(doc, doctest), doc = include_str!("../README.md"))]

mod attribute;
mod apply_times;
mod incoming;
mod code;
mod trace;
mod journal;
mod recent;
mod backlog;
mod export;
mod spans;
mod request;

pub use apply_times::{ApplyTimes, Expected};
pub use attribute::{Attribute, Value};
pub use export::{Error, ExportOptions};
pub use incoming::Incoming;
pub use journal::{ErrorAge, Journal, JournalSnapshot};
pub use recent::{FamilySummary, Recent, RequestList};
pub use request::{LongStep, Request, Step};
pub use spans::Spans;
pub use trace::{TraceEvent, TraceSnapshot};
