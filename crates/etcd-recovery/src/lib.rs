//! Decides what a restore or a forced cluster writes.
//!
//! [`plan()`] turns a [`DataCopy`] and a [`Situation`] into a [`Plan`] or a [`Refusal`].
//!
//! Never in this crate: files, the network, reading a clock.
//!
#![cfg_attr(any(doc, doctest), doc = include_str!("../README.md"))]

mod refusal;
mod options;
mod clock;
mod data_copy;
mod host;
mod situation;
mod access;
mod new_cluster;
mod plan;

pub use access::Access;
pub use clock::clock_revision;
pub use data_copy::{AuthState, DataCopy, UsersHash, has_later_writes};
pub use host::{Host, urls_of};
pub use new_cluster::NewCluster;
pub use options::Options;
pub use plan::{Plan, plan};
pub use refusal::Refusal;
pub use situation::{Situation, Survivor, Task};
