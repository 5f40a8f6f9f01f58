//! Looks up names by the rules of Go's resolver, which etcd uses.
//!
//! [`resolve`] and [`resolve_host`] find the addresses of a host, and [`reverse_lookup`] the names of
//! an address. [`wait_for_names`] repeats lookups that fail. [`clients`] and [`Service`] find the members of
//! a cluster by DNS SRV records.
//!
//! Never in this crate: a connection to a member, a decision about which records to trust.
//!
#![cfg_attr(any(doc, doctest), doc = include_str!("../README.md"))]

mod hosts_file;
mod resolv_conf;
mod query;
mod host;
mod late_names;
mod service;

pub use host::{resolve, resolve_host, reverse_lookup};
pub use late_names::wait_for_names;
pub use service::{Error, Record, Service, clients};
