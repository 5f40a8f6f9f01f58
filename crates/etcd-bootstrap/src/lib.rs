//! Gives a starting member its identity and its data.
//!
//! [`DataLoader`] opens the data directory and returns [`LoadedData`]. [`Import`] takes over the data of an etcd, and
//! [`Founders`] keeps new members from founding a second cluster. [`peer_client`] asks other members over
//! HTTP, which works without a quorum. [`Error`] is why a member cannot start or go on.
//!
//! Never in this crate: a listener, a proposal.
//!
#![cfg_attr(any(doc, doctest), doc = include_str!("../README.md"))]

mod error;
mod blocking;
mod version;
mod file_permissions;
mod file_owner;
mod lock_wait;
pub mod peer_client;
pub mod peers_file;
pub mod tls;
mod data_directory;
mod discovery;
mod dns_discovery;
mod initial_cluster;
mod rejoin;
mod other_cluster;
mod founders;
mod bootstrap;
mod import;
mod data_loader;

pub use blocking::blocking;
pub use data_directory::{damaged_copy, mark_damaged};
pub use data_loader::{DataLoader, LoadedData};
pub use error::Error;
pub use file_permissions::warn_if_not_private;
pub use founders::Founders;
pub use import::Import;
pub use lock_wait::load_when_unlocked;
pub use version::{CLUSTER_VERSION, ETCD_VERSION, MIN_CLUSTER_VERSION, check_cluster_version};
