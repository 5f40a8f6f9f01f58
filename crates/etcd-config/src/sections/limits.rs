//! Section Resource limits: flags that etcd does not have.

use std::path::PathBuf;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::field;
use crate::flag::Flag;
use crate::flag::kind::Kind;

/// What clients may take of a member.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub struct Limits {
    /// The resident memory in bytes; zero for what the container or the machine allows.
    pub memory_limit: u64,
    /// Connections of clients; zero for as many as the memory allows.
    pub max_client_connections: u64,
    /// Watchers; zero for as many as the memory allows.
    pub max_watchers: u64,
    /// Requests a second of each user; zero for no limit.
    pub max_user_requests_per_second: u64,
    /// Bytes a second of each user; zero for no limit.
    pub max_user_bytes_per_second: u64,
    /// How long a client may leave a response unread; zero for ever.
    #[serde(with = "field::nanos")]
    pub stalled_client_timeout: Duration,
    /// The path of a [`LimitsFile`](crate::LimitsFile).
    #[serde(deserialize_with = "field::optional_path")]
    pub limits_file: Option<PathBuf>,
}

pub(crate) const FLAGS: &[Flag] = &[
    Flag::new(
        "memory-limit",
        Kind::Size,
        "0",
        "Resident memory, such as 700MiB; 0 is 90% of what the cgroup or the machine allows.\n    \
         Allow 256MiB, and for each key its length and 100 bytes, for each watcher 2KiB,\n    \
         for each connection 100KiB, and for each stream 24KiB.",
    ),
    Flag::new(
        "max-client-connections",
        Kind::Uint,
        "0",
        "Connections of clients; 0 is as many as --memory-limit allows.",
    ),
    Flag::new(
        "max-watchers",
        Kind::Uint,
        "0",
        "Watchers of all clients; 0 is as many as --memory-limit allows.",
    ),
    Flag::new(
        "max-user-requests-per-second",
        Kind::Uint,
        "500000",
        "Ranges, puts, txns and lease grants of each user, or host without one; 0 is no limit.",
    ),
    Flag::new(
        "max-user-bytes-per-second",
        Kind::Size,
        "10GiB",
        "Bytes of these requests and their responses; 0 is no limit.",
    ),
    Flag::new(
        "stalled-client-timeout",
        Kind::Duration,
        "2m",
        "While others lack memory that a stalled client holds, it is disconnected after this,\n    \
         or after a 20th of it if it holds much.",
    ),
    Flag::new(
        "limits-file",
        Kind::Text,
        "",
        "YAML file with limits of users and prefixes; reloaded until etcdctl tenant apply sets limits.",
    ),
];
