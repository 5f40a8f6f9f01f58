//! Calls an etcd, with login, retries and failover.
//!
//! - [`Client`] waits and retries by the rules of etcd's client library.
//! - [`failover::Failover`] keeps the calls of one attempt at one member.
//!
//! Never in this crate: a command line, any part of a member.
//!
#![cfg_attr(any(doc, doctest), doc = include_str!("../README.md"))]

pub mod log;
pub mod key_range;
pub mod error;
pub mod method;
pub mod stream;
pub mod config;
mod diagnosis;
mod balancer;
mod refusals;
mod client;
pub mod failover;
pub mod freshness;
pub mod member_urls;
pub mod metrics;
pub mod metrics_urls;
pub mod watcher;
pub mod keep_alive;
pub mod session;
pub mod users;

pub use client::{Client, TXN_BYTES};

type Result<T = (), E = etcd_cli::Failure> = std::result::Result<T, E>;
