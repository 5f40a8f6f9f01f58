//! The output of `--version`.

use etcd_bootstrap::ETCD_VERSION;

/// The version of this server itself.
pub(crate) const BUILD_VERSION: &str = env!("CARGO_PKG_VERSION");

/// Three lines: etcd's version as etcd prints it, this server's version, and the two joined as in
/// the names of the packages. Kubespray restarts a member at each run unless this text contains the
/// version in the archive's name.
pub(crate) fn text() -> String {
    format!(
        "etcd Version: {ETCD_VERSION}\netcd-server Version: {BUILD_VERSION} (Rust)\n\
         Package: {ETCD_VERSION}-{BUILD_VERSION}\n"
    )
}
