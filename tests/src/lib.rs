//! The test harness: it runs clusters of real processes for the tests in `tests/`.
//!
//! - [`Process`] is a server process with its log; [`Member`] adds its flags and URLs.
//! - [`Fixture`] is a temporary directory for members that a test configures itself.
//! - [`RawClient`] sends arbitrary gRPC calls; [`wire`] encodes their messages.
//! - [`Cluster`] runs members on loopback, or each in its own network namespace ([`Network`]).
//! - [`growth`] grows a cluster from one member; [`data_directory`] copies, restores and damages data.
//! - [`Client`] is a blocking gRPC client; [`Etcdctl`] and [`Etcdutl`] run etcd's own tools.
//! - [`keyspaces`] gives users keyspaces.
//! - [`random`] provides random numbers from a fixed or given seed; [`tier`] says which programs a test may use.
//! - [`preloaded`] compiles the libraries that tests preload.
//! - [`revision_files`] lists the files of a member's store.
//! - [`SmallDisk`] can be filled, [`StalledDisk`] blocks syncs, [`VolatileDisk`] simulates a power failure, and
//!   [`FaultyDisk`](disks::faulty_disk::FaultyDisk) fails one chosen call.
//! - [`PeerLatency`](network_faults::peer_latency::PeerLatency) adds latency between members;
//!   [`PeerProxies`](network_faults::peer_proxies::PeerProxies) stall or drop the traffic to one member, and
//!   [`PeerThrottle`](network_faults::peer_throttle::PeerThrottle) breaks a connection after a number of bytes.
//! - [`History`] runs writers and records which puts were acknowledged; [`Churn`] changes keys and
//!   leases at random.
//! - [`WatchRecorder`] records watch events across member failures; [`lease_expiry`] bounds the
//!   expiry of a lease; [`MachineClock`] converts the timestamps of other processes.
//! - [`stalled_clients`] opens streams and never reads them; [`Latencies`] prints percentiles.
//! - [`wait`] has the waits and the stopwatch; [`Slowdown`] scales a load to the processor time that is left.
//! - [`Release`] lists the versions of etcd whose data directories this project takes over.
//! - [`Contents`] is the state that clients can read, for comparing two clusters.
//! - [`drivers`] runs client libraries in other languages; [`client_link`] slows and cuts their connections.
//! - [`http_client`] is a plain HTTP client.
//! - [`script`], [`http_script`] and [`behaviour`] run text files of commands, HTTP requests and
//!   gRPC requests, and compare the output with the recorded one.
//! - [`parity`] sends random operations to etcd and to this server, and shrinks any difference.
//! - [`torture`] checks a cluster's guarantees under faults; [`simulation`] does so under one seed.
//! - [`sweep`] runs both servers on slow disks, links and processors; [`routines`] takes an operator's steps on both.
//! - [`hosts`] runs a lone member of either on unusual hosts.
//!
//! The server under test is the program that `ETCD_SERVER` names, by default this project's server
//! beside the test binary. The same tests pass against a real etcd, which proves that they test
//! etcd's behaviour.
//!
//! Never in it: access to the server other than through its flags, ports, log and exit status.

pub mod wait;
pub mod random;
pub mod tier;
pub mod preloaded;
pub mod ports;
pub mod process;
pub mod certificates;
pub mod namespace;
mod etc_override;
pub mod client;
pub mod member;
pub mod cluster;
pub mod growth;
pub mod fixture;
pub mod keyspaces;
mod clients;
mod programs;
pub mod drivers;
pub mod operator;
pub mod backup;
pub mod behaviour;
pub mod parity;
mod disks;
mod measurement;
mod network_faults;
pub mod torture;
pub mod simulation;
pub mod sweep;
pub mod routines;
pub mod hosts;
mod workloads;
mod scripts;

// Only its features are wanted: see Cargo.toml.
use rand_of_stateright as _;

pub use certificates::Certificates;
pub use client::{Client, Failure, Login};
pub use clients::http_client;
pub use clients::raw_client;
pub use clients::raw_client::{Call, Outcome, RawClient};
pub use clients::stalled_clients;
pub use clients::wire;
pub use cluster::{Cluster, ClusterConfig};
pub use disks::bad_sector::BadSector;
pub use disks::data_directory;
pub use disks::faulty_disk;
pub use disks::revision_files;
pub use disks::small_disk::SmallDisk;
pub use disks::stalled_disk;
pub use disks::stalled_disk::StalledDisk;
pub use disks::volatile_disk;
pub use disks::volatile_disk::VolatileDisk;
pub use etc_override::EtcOverride;
pub use fixture::Fixture;
pub use measurement::latency;
pub use measurement::latency::Latencies;
pub use measurement::machine_clock;
pub use measurement::machine_clock::MachineClock;
pub use measurement::metrics;
pub use measurement::metrics::Scrape;
pub use measurement::resources::Resources;
pub use measurement::send_queues::send_queues;
pub use measurement::slowdown::Slowdown;
pub use member::{Member, NetworkNamespace};
pub use namespace::Network;
pub use network_faults::client_link;
pub use network_faults::peer_latency;
pub use network_faults::peer_proxies;
pub use network_faults::peer_throttle;
pub use process::{Process, Signal};
pub use programs::etcdctl;
pub use programs::etcdctl::Etcdctl;
pub use programs::etcdutl;
pub use programs::etcdutl::Etcdutl;
pub use programs::go_workload::GoWorkload;
pub use programs::golang;
pub use programs::release;
pub use programs::release::Release;
pub use scripts::http_script;
pub use scripts::script;
pub use workloads::churn;
pub use workloads::churn::Churn;
pub use workloads::contents;
pub use workloads::contents::Contents;
pub use workloads::history;
pub use workloads::history::History;
pub use workloads::lease_expiry;
pub use workloads::watch_recorder;
pub use workloads::watch_recorder::WatchRecorder;
