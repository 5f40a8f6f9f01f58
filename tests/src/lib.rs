//! The test harness: it runs clusters of real processes for the tests in `tests/`.
//!
//! - [`Process`] is a server process with its log; [`Member`] adds its flags and URLs.
//! - [`Fixture`] is a temporary directory for members that a test configures itself.
//! - [`RawClient`] sends arbitrary gRPC calls; [`wire`] encodes their messages.
//! - [`Cluster`] runs members on loopback, or each in its own network namespace ([`Network`]).
//! - [`growth`] grows a cluster from one member; [`data_directory`] copies, restores and damages data.
//! - [`Client`] is a blocking gRPC client; [`Etcdctl`] and [`Etcdutl`] run etcd's own tools.
//! - [`random`] provides random numbers from a printed seed.
//! - [`revision_files`] lists the files of a member's store.
//! - [`SmallDisk`] can be filled, [`StalledDisk`] blocks syncs, [`VolatileDisk`] simulates a power failure, and
//!   [`FaultyDisk`](faulty_disk::FaultyDisk) fails one chosen call.
//! - [`PeerLatency`](peer_latency::PeerLatency) adds latency between members;
//!   [`PeerProxies`](peer_proxies::PeerProxies) stall or drop the traffic to one member, and
//!   [`PeerThrottle`](peer_throttle::PeerThrottle) breaks a connection after a number of bytes.
//! - [`History`] runs writers and records which puts were acknowledged; [`Churn`] changes keys and
//!   leases at random.
//! - [`WatchRecorder`] records watch events across member failures; [`lease_expiry`] bounds the
//!   expiry of a lease; [`MachineClock`] converts the timestamps of other processes.
//! - [`stalled_clients`] opens streams and never reads them; [`Latencies`] prints percentiles.
//! - [`Slowdown`] stretches limits of real time while other programs take the processors.
//! - [`Release`] lists the versions of etcd whose data directories this project takes over.
//! - [`Contents`] is the state that clients can read, for comparing two clusters.
//! - [`http_client`] is a plain HTTP client.
//! - [`script`], [`http_script`] and [`behaviour`] run text files of commands, HTTP requests and
//!   gRPC requests, and compare the output with the recorded one.
//! - [`parity`] sends random operations to etcd and to this server, and shrinks any difference.
//!
//! The server under test is the program that `ETCD_SERVER` names, by default this project's server
//! beside the test binary. The same tests pass against a real etcd, which proves that they test
//! etcd's behaviour.
//!
//! Never in it: access to the server other than through its flags, ports, log and exit status.

pub mod random;
pub mod ports;
pub mod process;
mod resources;
mod send_queues;
mod slowdown;
pub mod certificates;
pub mod namespace;
pub mod client;
pub mod wire;
pub mod raw_client;
pub mod http_client;
pub mod metrics;
pub mod golang;
mod debian;
mod go_workload;
pub mod release;
pub mod etcdctl;
pub mod etcdutl;
pub mod member;
pub mod cluster;
pub mod growth;
pub mod data_directory;
pub mod fixture;
pub mod operator;
mod peer_proxy;
pub mod peer_latency;
pub mod peer_proxies;
pub mod peer_throttle;
pub mod revision_files;
mod small_disk;
mod bad_sector;
pub mod stalled_disk;
pub mod faulty_disk;
pub mod volatile_disk;
pub mod history;
pub mod churn;
pub mod contents;
pub mod watch_recorder;
pub mod lease_expiry;
pub mod machine_clock;
pub mod stalled_clients;
pub mod latency;
mod transcript;
pub mod script;
pub mod http_script;
pub mod behaviour;
pub mod parity;
pub mod torture;

pub use bad_sector::BadSector;
pub use certificates::Certificates;
pub use churn::Churn;
pub use client::{Client, Failure};
pub use cluster::{Cluster, ClusterConfig, ServerLock};
pub use contents::Contents;
pub use etcdctl::Etcdctl;
pub use etcdutl::Etcdutl;
pub use fixture::Fixture;
pub use go_workload::GoWorkload;
pub use history::History;
pub use latency::Latencies;
pub use machine_clock::MachineClock;
pub use member::{Member, NetworkNamespace};
pub use metrics::Scrape;
pub use namespace::Network;
pub use process::{Process, Signal};
pub use raw_client::{Call, Outcome, RawClient};
pub use release::Release;
pub use resources::Resources;
pub use send_queues::send_queues;
pub use slowdown::Slowdown;
pub use small_disk::SmallDisk;
pub use stalled_disk::StalledDisk;
pub use volatile_disk::VolatileDisk;
pub use watch_recorder::WatchRecorder;
