//! The test harness: it runs clusters of real processes for the tests in `tests/`.
//!
//! - [`Process`] is a server process with its log; [`Member`] adds its flags and URLs.
//! - [`Scene`] is a temporary directory for members that a test configures itself.
//! - [`Raw`] sends arbitrary gRPC calls; [`wire`] encodes their messages.
//! - [`Cluster`] runs members on loopback, or each in its own network namespace ([`Network`]).
//! - [`Client`] is a blocking gRPC client; [`Etcdctl`] and [`Etcdutl`] run etcd's own tools.
//! - [`chance`] provides random numbers from a printed seed.
//! - [`HeldDisk`] blocks syncs, [`VolatileDisk`] simulates a power failure, and
//!   [`FaultyDisk`](faulty_disk::FaultyDisk) fails one chosen call.
//! - [`Distance`](distance::Distance) adds latency between members;
//!   [`PeerProxies`](peer_proxies::PeerProxies) stall or drop the traffic to one member.
//! - [`History`] runs writers and records which puts were acknowledged; [`Churn`] changes keys and
//!   leases at random.
//! - [`Witness`] records watch events across member failures; [`lifetime`] bounds the expiry of a
//!   lease; [`MachineClock`] converts the timestamps of other processes.
//! - [`silent_streams`] opens streams and never reads them; [`Latencies`] prints percentiles.
//! - [`Release`] lists the versions of etcd whose data directories this project takes over.
//! - [`Contents`] is the state that clients can read, for comparing two clusters.
//! - [`web`] is a plain HTTP client.
//! - [`script`], [`http_script`] and [`behaviour`] run text files of commands, HTTP requests and
//!   gRPC requests, and compare the output with the recorded one.
//! - [`parity`] sends random operations to etcd and to this server, and shrinks any difference.
//!
//! The server under test is the program that `ETCD_SERVER` names, by default this project's server
//! beside the test binary. The same tests pass against a real etcd, which proves that they test
//! etcd's behaviour.
//!
//! Never in it: access to the server other than through its flags, ports, log and exit status.

pub mod chance;
pub mod ports;
pub mod process;
mod resources;
pub mod certificates;
pub mod namespace;
pub mod client;
pub mod wire;
pub mod raw;
pub mod web;
pub mod metrics;
pub mod golang;
mod go_workload;
pub mod release;
pub mod etcdctl;
pub mod etcdutl;
pub mod member;
pub mod cluster;
pub mod scene;
mod peer_proxy;
pub mod distance;
pub mod peer_proxies;
pub mod held_disk;
pub mod faulty_disk;
pub mod volatile_disk;
pub mod history;
pub mod churn;
pub mod contents;
pub mod witness;
pub mod lifetime;
pub mod machine_clock;
pub mod silent_streams;
pub mod latency;
mod transcript;
pub mod script;
pub mod http_script;
pub mod behaviour;
pub mod parity;
pub mod torture;

pub use certificates::Certificates;
pub use churn::Churn;
pub use client::{Client, Failure};
pub use cluster::{Cluster, Plan, Turn};
pub use contents::Contents;
pub use etcdctl::Etcdctl;
pub use etcdutl::Etcdutl;
pub use go_workload::GoWorkload;
pub use held_disk::HeldDisk;
pub use history::History;
pub use latency::Latencies;
pub use machine_clock::MachineClock;
pub use member::{Member, Place};
pub use metrics::Scrape;
pub use namespace::Network;
pub use process::{Process, Signal};
pub use raw::{Call, Outcome, Raw};
pub use release::Release;
pub use resources::Resources;
pub use scene::Scene;
pub use volatile_disk::VolatileDisk;
pub use witness::Witness;
