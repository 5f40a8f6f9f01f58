//! Traces requests: exports them as OpenTelemetry spans, and keeps recent ones in memory for debug
//! pages.
//!
//! - [`Spans`] creates traces. It has an [`Export`], a [`Recent`], or both.
//! - [`Request`] is the trace of one call: its steps, events and result.
//! - [`Applies`] tells traces when their commands were applied.
//! - [`Recent`] keeps the pending and the last requests of each service.
//!
//! Never in this crate: what a request means, its values, anything that may fail or delay it.

mod attribute;
mod applies;
mod incoming;
mod code;
mod trace;
mod journal;
mod recent;
mod export;
mod spans;
mod request;

pub use applies::{Applies, Expected};
pub use attribute::{Attribute, Value};
pub use export::{Error, Export};
pub use incoming::Incoming;
pub use journal::{ErrorAge, Journal, JournalFacts};
pub use recent::{FamilyFacts, Place, Recent};
pub use request::{LongStep, Request, Step};
pub use spans::Spans;
pub use trace::{Note, TraceFacts};

/// Runs the README's example as a doctest.
#[cfg(doctest)]
#[doc = include_str!("../README.md")]
struct Readme;
