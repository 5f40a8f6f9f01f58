//! The background tasks of a running member, one in each module.
//!
//! Never in this crate: the handling of a request.
//!
#![cfg_attr(any(doc, doctest), doc = include_str!("../README.md"))]

pub mod checksum_alarm;
pub mod clock_drift;
pub mod cluster_version;
pub mod compactor_thread;
pub mod corruption;
pub mod damage;
pub mod disk_space;
pub mod etcd_peers;
pub mod file_maintenance;
pub mod flush;
pub mod kept_data;
pub mod limits_file;
pub mod prefix_history;
pub mod member_metrics;
pub mod memory;
pub mod slow_disk;
pub mod start_files;
