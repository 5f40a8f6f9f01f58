//! The versions of etcd that data can go back to, and the one that they came from.

use std::fmt;
use std::path::Path;
use std::str::FromStr;

use etcd_apply::Version;
use etcd_input::quote;

use crate::database::Database;
use crate::{DataPaths, Error, files};

/// The file in `member` that names the etcd that the data came from. It is empty if that is unknown.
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
        // An import of format 2 notes none.
        let original =
            || Database::inspect(&paths.original_database()?).ok()?.cluster_version().ok()?;
        noted.or_else(original)?.trim().parse().ok()
    }

    /// Gives the data in `new` the origin of those that they replace.
    pub(crate) fn pass_origin_on(old: &DataPaths, new: &DataPaths) -> Result<(), Error> {
        let of_database = |paths: &DataPaths| -> Option<EtcdVersion> {
            Database::inspect(&paths.etcd_database()).ok()?.cluster_version().ok()??.parse().ok()
        };
        let origin = match files::exists(&old.member().join(ORIGIN))? {
            true => EtcdVersion::origin(old),
            false => EtcdVersion::origin(old).or_else(|| of_database(old)),
        };
        // This server's snapshots have the newest version, wherever their data came from.
        let origin = origin.or_else(|| of_database(new).filter(|it| it.0 != Self::NEWEST));
        let text = origin.map(|it| it.0.to_string()).unwrap_or_default();
        files::write(&new.member().join(ORIGIN), &text)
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
        version
            .map(EtcdVersion)
            .ok_or_else(|| format!("{} is none of 3.4, 3.5, 3.6 and 3.7", quote(text)))
    }
}

impl fmt::Display for EtcdVersion {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&self.0.short())
    }
}
