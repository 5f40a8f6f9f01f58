//! Composes the other crates into one member.
//!
//! [`Server::embed`] and [`Server::embed_cluster`] start members inside another program, and
//! [`Server::stop`] or a drop stops one. They leave the program's allocator and umask alone. [`run`] is the whole
//! process: it loads the configuration, sets up logging, handles signals, and returns the exit status. [`run_proxy`]
//! does the same for the gateway and the gRPC proxy.
//!
//! Never in this crate: the handling of requests.
//!
#![cfg_attr(any(doc, doctest), doc = include_str!("../README.md"))]

mod version;
mod limits;
mod tls;
mod certificate_metrics;
mod allocator_metrics;
mod systemd;
mod start_log;
mod authentication;
mod settings;
mod memory_lock;
mod spans;
mod client_listeners;
mod publish;
#[cfg_attr(not(feature = "backup"), path = "without_backup.rs")]
mod backup;
mod start_files;
mod server;
mod embedded;
mod dev_directory;
mod dev_owner;
mod process;
mod proxies;

pub use etcd_bootstrap::{CLUSTER_VERSION, ETCD_VERSION, Error, MIN_CLUSTER_VERSION};
pub use process::{run, run_with_allocator};
pub use proxies::run_proxy;
pub use server::Server;
