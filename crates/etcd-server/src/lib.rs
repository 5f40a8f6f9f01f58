//! Composes the other crates into one member.
//!
//! [`Server::start`] gives each component its part of the configuration and starts them in order.
//! [`Server::stop`] stops them in order. [`run`] is the whole process: it loads the configuration, sets
//! up logging, handles signals, and returns the exit status. [`run_proxy`] does the same for the gateway and
//! the gRPC proxy.
//!
//! Never in this crate: the handling of requests.
//!
#![cfg_attr(any(doc, doctest), doc = include_str!("../README.md"))]

mod error;
mod blocking;
mod version;
pub mod logging;
mod limits;
mod file_permissions;
mod tls;
mod certificate_metrics;
mod systemd;
mod start_log;
mod authentication;
mod peer_client;
mod peers_file;
mod data_directory;
mod discovery;
mod dns_discovery;
mod initial_cluster;
mod rejoin;
mod bootstrap;
mod settings;
mod memory_lock;
mod system_memory;
mod memory_budget;
mod limits_file;
mod corruption;
mod spans;
mod traced_applier;
mod client_listeners;
mod publish;
mod disk_space;
mod slow_disk;
mod stalled_disk;
mod clock_drift;
mod cluster_version;
mod import;
mod server;
mod process;
mod proxies;

pub use error::Error;
pub use process::run;
pub use proxies::run_proxy;
pub use server::Server;
pub use version::{CLUSTER_VERSION, ETCD_VERSION, MIN_CLUSTER_VERSION};
