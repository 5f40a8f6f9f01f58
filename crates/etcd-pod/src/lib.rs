//! Runs the server in a pod of the Helm chart. It makes the cluster's members follow the size of the StatefulSets, and
//! delays a deleted pod's end until the cluster can do without it.
//!
//! It keeps no state: each step follows from the StatefulSets, the members and the volume. The decisions are in
//! `rules`; the other modules gather what those need, and act.
//!
//! Never in this crate: any part of a member.
//!
#![cfg_attr(any(doc, doctest), doc = include_str!("../README.md"))]

mod names;
mod objects;
mod survey;
mod rules;
mod kubernetes;
mod peers;
mod progress;
mod server;
mod volume;
mod placeholder;
mod context;
mod surplus;
mod recovery;
mod joining;
mod authentication;
mod serving;
mod updating;
mod leaving;
mod check;
mod comparison;
mod snapshot_job;
mod supervisor;

pub use check::check;
pub use comparison::compare;
pub use context::GRACE_SECONDS;
pub use recovery::call_off;
pub use snapshot_job::keep_highest;
pub use supervisor::run;

type Result<T = (), E = etcd_cli::Failure> = std::result::Result<T, E>;
