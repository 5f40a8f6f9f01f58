//! Copies a running etcd and follows it, until a cluster of this server takes its place.
//!
//! [`follow`] downloads a snapshot and converts it to this server's state. It then watches all
//! keys, and stores each event as the same row that the source has. At the cut-over it creates the
//! data directories of a new cluster, whose revisions continue those of the source.
//!
//! [`back_up`] uploads such a copy to a backup archive, and [`restore`] makes a new cluster from one.
//!
//! Never in this crate: a listener, a change of the source's keys.
//!
#![cfg_attr(any(doc, doctest), doc = include_str!("../README.md"))]

mod error;
mod progress;
mod signals;
mod trigger_file;
mod cluster;
mod output_dir;
mod alarm_record;
mod source;
mod auth;
mod fence;
mod watch;
mod download;
mod event_converter;
mod leases;
mod local_copy;
mod follower;
mod backup;

pub use backup::error::BackupError;
pub use backup::restore::{RestoreOptions, RestoreOutput, Restored, restore};
pub use backup::run::back_up;
pub use cluster::NewCluster;
pub use error::Error;
pub use follower::{CutOver, CutOverOptions, Options, follow, follow_with};
pub use source::{Credentials, SourceOptions};
