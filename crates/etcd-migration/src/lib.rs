//! Converts data directories of etcd into this server's, and back.
//!
//! - [`EtcdDirectory`] imports an etcd data directory when this server starts on it, by way of a [`StagedImport`].
//! - [`export`] writes this server's data as an etcd data directory; [`rollback()`] does so in place.
//!   [`finish_export`] completes an export on another host.
//! - [`Inspection`] checks a running etcd's directory, and [`guard_against_etcd`] keeps etcd out of ours.
//! - [`SnapshotStatus`], [`KeyHistory`], [`SnapshotRestore`], [`Defragmentation`] and
//!   [`VersionedStorage`] implement the commands of `etcdutl`.
//! - [`Bootstrap`] creates a cluster from the data of another one.
//! - [`verify`] and [`salvage()`] read a damaged directory.
//! - [`Recovery`] replaces the data of a stopped member in place. [`bump_state`] tells clients of a recovery.
//! - [`DataPaths`] has the paths of a member's data, and [`is_locked`] tells whether another process uses them.
//!
//! Never in this crate: a running member, the network.
//!
#![cfg_attr(any(doc, doctest), doc = include_str!("../README.md"))]

mod error;
mod files;
mod database;
mod bump;
mod auth_tables;
mod directory;
mod import;
mod staged_import;
mod export;
mod bootstrap;
mod tools;
mod recovery;

pub use auth_tables::AuthTables;
pub use bootstrap::{Bootstrap, LocalMember};
pub use bump::bump_state;
pub use directory::etcd_version::EtcdVersion;
pub use directory::format::{check_format, note_format};
pub use directory::guard::guard_against_etcd;
pub use directory::member_lock::is_locked;
pub use directory::paths::DataPaths;
pub use error::Error;
pub use etcd_apply::load_limits;
pub use export::delivery::finish_export;
pub use export::rollback::{RollbackOptions, RollbackPlan, rollback};
pub use export::{Exported, export, export_for};
pub use import::EtcdDirectory;
pub use import::inspection::Inspection;
pub use recovery::Recovery;
pub use recovery::join::{known_peers, peers_to_join};
pub use staged_import::StagedImport;
pub use tools::defrag::{DatabaseSize, Defragmentation};
pub use tools::hash_kv::KeyHistory;
pub use tools::restore::{NewMember, PreparedRestore, SnapshotRestore};
pub use tools::salvage::{Authentication, DamageReport, salvage, try_salvage, verify};
pub use tools::snapshot_digest::SnapshotDigest;
pub use tools::status::SnapshotStatus;
pub use tools::storage_version::{VersionedStorage, storage_versions_between};
