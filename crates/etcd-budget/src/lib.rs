//! Admission control: how much memory clients may take, who gets it next, and how often they may ask.
//!
//! - [`Budget`] is the account of the memory of a member. A [`Pool`] says what bytes are used for.
//! - A [`Charge`] counts bytes with atomic operations alone. A [`Reservation`] belongs to a
//!   [`Client`], and can be waited for in a fair queue. A [`Holder`] names the client of its charges.
//! - [`RateLimits`] bound the requests and bytes a second of users and key prefixes.
//! - [`Usage`] has the most expensive clients and requests of the last minutes.
//!
//! Never in this crate: the meaning of a request, the network, files, replicated state.
//!
#![cfg_attr(any(doc, doctest), doc = include_str!("../README.md"))]

mod blocking_threads;
mod client;
mod counted;
mod error;
mod pool;
mod fair_queue;
mod holders;
mod limit_log;
mod prefix_map;
mod rate_limits;
mod user_watchers;
mod read_queue;
mod readers;
mod usage;
mod budget;
mod rate_booking;
mod reservation;
mod stalls;
#[cfg(test)]
mod tests;

pub use blocking_threads::{keep_a_blocking_thread, max_blocking_threads};
pub use budget::{Budget, Charge, Options};
pub use client::Client;
pub use counted::Counted;
pub use error::Error;
pub use holders::Holder;
pub use pool::Pool;
pub use prefix_map::PrefixMap;
pub use rate_booking::RateBooking;
pub use rate_limits::{OverRate, Rate, RateLimits};
pub use reservation::Reservation;
pub use usage::{Cost, Usage};
pub use user_watchers::{UserWatchers, WatcherShare};
