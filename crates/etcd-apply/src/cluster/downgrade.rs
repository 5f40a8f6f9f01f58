//! The stored downgrade: whether one is in progress, and to which version.

use etcd_storage::{Batch, Storage, Table};
use serde::{Deserialize, Serialize};

use crate::{Error, Version};

/// The key of the downgrade in [`Table::Cluster`].
const DOWNGRADE: &[u8] = b"downgrade";

/// The downgrade of the cluster, if one is in progress.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Downgrade {
    /// The target version; `None` if no downgrade is in progress.
    pub target: Option<Version>,
}

/// A downgrade as etcd 3.7.5 stores it. The order of the fields is part of the format.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
struct Record {
    /// Empty if no downgrade is in progress.
    target_version: String,
    enabled: bool,
}

impl Downgrade {
    /// Reads the stored downgrade.
    pub(crate) fn load(storage: &Storage) -> Result<Downgrade, Error> {
        let Some(record) = storage.get(Table::Cluster, DOWNGRADE)? else {
            return Ok(Downgrade::default());
        };
        Downgrade::parse(&record).ok_or_else(|| Error::Damaged {
            table: "cluster",
            reason: format!("unreadable downgrade info: {}", record.escape_ascii()),
        })
    }

    pub(crate) fn save(&self, batch: &mut Batch) {
        batch.put(Table::Cluster, DOWNGRADE, &self.record());
    }

    /// `None` unless `record` is the one encoding of a downgrade.
    fn parse(record: &[u8]) -> Option<Downgrade> {
        let fields: Record = serde_json::from_slice(record).ok()?;
        let downgrade = Downgrade { target: Version::parse(&fields.target_version) };
        (downgrade.record() == record).then_some(downgrade)
    }

    fn record(&self) -> Vec<u8> {
        let target_version = self.target.map(|target| target.to_string()).unwrap_or_default();
        let record = Record { target_version, enabled: self.target.is_some() };
        serde_json::to_vec(&record).expect("a string and a flag are valid in JSON")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_records_that_etcd_writes_are_written_and_read() {
        let cases = [
            (None, r#"{"target-version":"","enabled":false}"#),
            (Version::parse("3.6.0"), r#"{"target-version":"3.6.0","enabled":true}"#),
        ];
        for (target, record) in cases {
            assert_eq!(Downgrade { target }.record(), record.as_bytes());
            assert_eq!(Downgrade::parse(record.as_bytes()), Some(Downgrade { target }));
        }
        for damaged in [
            r#"{"target-version":"3.6.0","enabled":false}"#,
            r#"{"target-version":"3.6","enabled":false}"#,
            r#"{"target-version":"","enabled":true}"#,
            r#"{"target-version":"3.6.0""#,
        ] {
            assert_eq!(Downgrade::parse(damaged.as_bytes()), None, "{damaged}");
        }
    }
}
