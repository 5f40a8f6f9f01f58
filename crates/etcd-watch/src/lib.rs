//! Carries changes of keys to the watchers of these keys.
//!
//! - [`Hub`]: the applier [publishes](Hub::publish) the events of each committed batch here.
//! - [`WatchStream`]: one client's watchers, each for a [`KeyRange`](etcd_mvcc::KeyRange) from a revision
//!   on. Its next [`Notification`] is for one of them.
//!
//! As in etcd, a watcher is synced or unsynced. The hub queues every change for synced watchers.
//! Unsynced watchers read history until they have caught up. The queue of a stream is bounded: a
//! watcher whose events do not fit becomes unsynced. So a client that does not read delays no
//! other, and misses no event unless a compaction removes it.
//!
//! Never in this crate: writing, gRPC, an unbounded queue, a thread.
//!
#![cfg_attr(any(doc, doctest), doc = include_str!("../README.md"))]

mod error;
mod metrics;
mod key_order;
mod filter;
mod changes;
mod range_tree;
mod index;
mod notification;
mod watcher;
mod backlog;
mod stream_queue;
mod watcher_group;
mod recent_changes;
mod hub;
mod progress_push;
mod watch_stream;
#[cfg(test)]
mod harness;
#[cfg(test)]
mod stress_tests;
#[cfg(test)]
mod growth_tests;
#[cfg(test)]
mod progress_push_tests;

pub use changes::Change;
pub use error::Error;
pub use filter::Filter;
pub use hub::{EventBatch, Hub};
pub use metrics::Metrics;
pub use notification::{Changed, Notification};
pub use watch_stream::{Created, WatchStream};
pub use watcher::Interest;
pub use watcher_group::RESPONSE_BYTES;
