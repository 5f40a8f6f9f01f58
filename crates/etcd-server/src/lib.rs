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

mod version;
pub mod logging;
mod limits;
mod tls;
mod certificate_metrics;
mod systemd;
mod start_log;
mod authentication;
mod settings;
mod memory_lock;
mod spans;
mod traced_applier;
mod client_listeners;
mod publish;
#[cfg_attr(not(feature = "backup"), path = "without_backup.rs")]
mod backup;
mod server;
mod process;
mod proxies;

pub use etcd_bootstrap::{CLUSTER_VERSION, ETCD_VERSION, Error, MIN_CLUSTER_VERSION};
pub use process::run;
pub use proxies::run_proxy;
pub use server::Server;
