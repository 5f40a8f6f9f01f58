//! The versions of etcd that data can go back to, and the one that they came from.

use std::fmt;
use std::path::Path;
use std::str::FromStr;

use etcd_apply::Version;

use crate::database::Database;
use crate::{DataPaths, Error, files};

/// The file in `member` that names the etcd that the data came from.
pub(crate) const ORIGIN: &str = "etcd-version";

/// A minor version of etcd from 3.4 to 3.7, written as "3.5".
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct EtcdVersion(pub(crate) Version);

impl EtcdVersion {
    const OLDEST: Version = Version { major: 3, minor: 4 };
    pub(crate) const NEWEST: Version = Version { major: 3, minor: 7 };

    /// The version that a member's data were imported from.
    pub(crate) fn origin(paths: &DataPaths) -> Option<EtcdVersion> {
        let noted = std::fs::read_to_string(paths.member().join(ORIGIN)).ok();
        // Release 0.1.1 notes none.
        let original =
            || Database::inspect(&paths.original_database()?).ok()?.cluster_version().ok()?;
        noted.or_else(original)?.trim().parse().ok()
    }

    /// Notes a cluster version as the origin of the data in the directory `member`.
    pub(crate) fn note_origin(member: &Path, version: Option<&str>) -> Result<(), Error> {
        version.map_or(Ok(()), |version| files::write(&member.join(ORIGIN), version))
    }
}

impl FromStr for EtcdVersion {
    type Err = String;

    fn from_str(text: &str) -> Result<EtcdVersion, String> {
        let version = Version::parse(text).or_else(|| Version::parse(&format!("{text}.0")));
        let version = version.filter(|it| (Self::OLDEST..=Self::NEWEST).contains(it));
        version.map(EtcdVersion).ok_or_else(|| format!("{text:?} is none of 3.4, 3.5, 3.6 and 3.7"))
    }
}

impl fmt::Display for EtcdVersion {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&self.0.short())
    }
}
