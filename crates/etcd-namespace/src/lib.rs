//! Adds a prefix to the keys of requests, and removes it from those of responses.
//!
//! - [`Namespace`] is the prefix. It also cuts key-values that are encoded already.
//! - [`Keyed`] is implemented by every request and response of the client API.
//! - [`Fence`] ties a txn to the closure of a keyspace.
//!
//! Never in it: who has which prefix, a permission, the network.
//!
#![cfg_attr(any(doc, doctest), doc = include_str!("../README.md"))]

mod namespace;
mod records;
mod keyed;
mod kv;
mod txn;
mod fence;

pub use fence::Fence;
pub use keyed::Keyed;
pub use namespace::{Namespace, prefix_end};
pub use records::{ForeignKey, RecordHead};
