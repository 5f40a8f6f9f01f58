//! Uploads all changes of a cluster to an archive, and reads any past state from it.
//!
//! - [`Archive`] is a place in a bucket or a directory, with its keys.
//! - [`Backup`] uploads a journal to it, and reads the history of keys.
//! - [`Timeline`] says what can be restored, and [`verify`] checks every byte of it. [`TimelineEnd`] only says how far it goes.
//! - [`plans`] chooses the base for a [`Target`], and [`replay`] reads the records that lead there.
//!
//! Never in this crate: a proposal, anything that a request of etcd's API waits for, a data directory.
//!
#![cfg_attr(any(doc, doctest), doc = include_str!("../README.md"))]

mod error;
mod moment;
mod format;
mod origin;
mod authentication;
mod backoff;
mod catalog;
mod losses;
mod known_timeline;
mod bucket;
mod archive;
mod read;
mod source;
mod status;
mod newest;
mod write;
mod standby;
mod backup;

pub use archive::Archive;
pub use backup::Backup;
pub use error::Error;
pub use format::name::TimelineId;
pub use moment::{Moment, format_time, now_micros};
pub use origin::Origin;
pub use read::plan::{Plan, Target};
pub use read::replay::{Sink, plans, replay};
pub use read::timeline::Timeline;
pub use read::timeline_end::{TimelineEnd, UnreadableEnd};
pub use read::verify::verify;
pub use write::context::Schedule;
