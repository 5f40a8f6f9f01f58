//! The versions of this server.

/// The etcd version that this server is compatible with.
pub const ETCD_VERSION: &str = "3.7.5";

/// The version of this server itself.
pub(crate) const BUILD_VERSION: &str = env!("CARGO_PKG_VERSION");

/// The oldest cluster version that this member can join.
pub const MIN_CLUSTER_VERSION: &str = "3.0.0";

/// The cluster version once all members run this version.
pub const CLUSTER_VERSION: &str = "3.7.0";

/// The output of `--version`: etcd's first line, then the version of this server.
pub(crate) fn text() -> String {
    format!("etcd Version: {ETCD_VERSION}\netcd-server Version: {BUILD_VERSION} (Rust)\n")
}
