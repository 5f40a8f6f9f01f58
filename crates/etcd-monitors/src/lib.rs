//! The background tasks that watch a running member and its cluster, one in each module.
//!
//! Never in this crate: the handling of a request.
//!
#![cfg_attr(any(doc, doctest), doc = include_str!("../README.md"))]

pub mod checksum_alarm;
pub mod clock_drift;
pub mod cluster_version;
pub mod corruption;
pub mod damage;
pub mod disk_space;
pub mod file_maintenance;
pub mod flush;
pub mod limits_file;
pub mod member_metrics;
pub mod memory;
pub mod role;
pub mod slow_disk;
pub mod stalled_disk;

/// How long another member may take to say what it runs, a new connection included. With a shorter time a cluster on
/// a slow network would never get its version, compression or quotas.
const PEER_TIMEOUT: std::time::Duration = std::time::Duration::from_secs(15);
