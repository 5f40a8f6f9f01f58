//! The output of `--version`.

use etcd_bootstrap::ETCD_VERSION;

/// The version of this server itself.
pub(crate) const BUILD_VERSION: &str = env!("CARGO_PKG_VERSION");

/// etcd's first line, then the version of this server.
pub(crate) fn text() -> String {
    format!("etcd Version: {ETCD_VERSION}\netcd-server Version: {BUILD_VERSION} (Rust)\n")
}
