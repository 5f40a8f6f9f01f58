//! Admission control: how much memory clients may take, who gets it next, and how often they may ask.
//!
//! - [`Budget`] divides the memory of a member into [`Pool`]s.
//! - A [`Charge`] counts bytes with atomic operations alone. A [`Reservation`] belongs to a
//!   [`Client`], and can be waited for in a fair queue. A [`Holder`] names the client of its charges.
//! - [`RateLimits`] bound the requests and bytes a second of users and key prefixes.
//! - [`Usage`] has the most expensive clients and requests of the last minutes.
//!
//! Never in this crate: the meaning of a request, the network, files, replicated state.
//!
#![cfg_attr(any(doc, doctest), doc = include_str!("../README.md"))]

mod client;
mod error;
mod pool;
mod fair_queue;
mod holders;
mod limit_log;
mod rate_limits;
mod read_queue;
mod readers;
mod usage;
mod budget;
mod reservation;
#[cfg(test)]
mod tests;

pub use budget::{Budget, Charge, Options};
pub use client::Client;
pub use error::Error;
pub use holders::Holder;
pub use pool::Pool;
pub use rate_limits::{Rate, RateLimits};
pub use reservation::{MAX_WAIT, Reservation};
pub use usage::{Cost, Usage};
