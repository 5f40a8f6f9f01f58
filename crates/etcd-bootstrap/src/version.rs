//! The versions of this server.

use etcd_apply::Version;

use crate::Error;

/// The etcd version that this server is compatible with.
pub const ETCD_VERSION: &str = "3.7.5";

/// The oldest cluster version that this member can join.
pub const MIN_CLUSTER_VERSION: &str = "3.0.0";

/// The cluster version once all members run this version.
pub const CLUSTER_VERSION: &str = "3.7.0";

/// Refuses the data of a cluster with a newer version, as this server may not understand them.
///
/// # Errors
/// `Data`. Nothing was changed.
pub fn check_cluster_version(version: Option<Version>) -> Result<(), Error> {
    let own = Version::parse(CLUSTER_VERSION).expect("the built-in version is valid");
    match version {
        Some(version) if version > own => Err(Error::Data(format!(
            "invalid downgrade; server version is lower than determined cluster version: this \
             server supports up to {own}, and the cluster version of the data is {version}: \
             start it with the newer server, and enable the downgrade there"
        ))),
        _ => Ok(()),
    }
}
