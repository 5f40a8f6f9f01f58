//! Converts data directories of etcd into this server's, and back.
//!
//! - [`EtcdDirectory`] imports an etcd data directory when this server starts on it.
//! - [`export`] writes this server's data as an etcd data directory; [`rollback()`] does so in place.
//! - [`Inspection`] checks a running etcd's directory, and [`guard_against_etcd`] keeps etcd out of ours.
//! - [`SnapshotStatus`], [`KeyHistory`], [`SnapshotRestore`], [`Defragmentation`] and
//!   [`VersionedStorage`] implement the commands of `etcdutl`.
//! - [`Bootstrap`] creates a cluster from the data of another one.
//! - [`verify`] and [`salvage()`] read a damaged directory.
//! - [`DataPaths`] has the paths of a member's data.
//!
//! Never in this crate: a running member, the network.
//!
#![cfg_attr(any(doc, doctest), doc = include_str!("../README.md"))]

mod error;
mod files;
mod paths;
mod database;
mod guard;
mod etcd_version;
mod member_lock;
mod staging;
mod v2_store;
mod password;
mod entry;
mod cluster;
mod state;
mod import;
mod inspection;
mod working_copy;
mod v2_members;
mod etcd_member;
mod uncommitted;
mod rollback;
mod export;
mod bootstrap;

mod history;
mod rewrite;
mod replace;
mod source;
mod hash_kv;
mod defrag;
mod decompress;
mod storage_version;
mod status;
mod snapshot_digest;
mod restore;
mod salvage;

pub use bootstrap::{Bootstrap, LocalMember};
pub use decompress::decompress;
pub use defrag::{DatabaseSize, Defragmentation};
pub use error::Error;
pub use etcd_version::EtcdVersion;
pub use export::{Exported, export, export_for};
pub use guard::guard_against_etcd;
pub use hash_kv::KeyHistory;
pub use import::EtcdDirectory;
pub use inspection::Inspection;
pub use paths::DataPaths;
pub use restore::{BumpedRevision, NewMember, SnapshotRestore};
pub use rollback::{RollbackOptions, RollbackPlan, rollback};
pub use salvage::{DamageReport, salvage, verify};
pub use snapshot_digest::SnapshotDigest;
pub use status::SnapshotStatus;
pub use storage_version::{VersionedStorage, storage_versions_between};
