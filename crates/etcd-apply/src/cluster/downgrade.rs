//! The stored downgrade: whether one is in progress, and to which version.

use etcd_storage::{Batch, Storage, Table};

use crate::{Error, Version};

/// The key of the downgrade in [`Table::Cluster`].
const DOWNGRADE: &[u8] = b"downgrade";

/// The downgrade of the cluster, if one is in progress.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Downgrade {
    /// The target version; `None` if no downgrade is in progress.
    pub target: Option<Version>,
}

impl Downgrade {
    /// Reads the stored downgrade.
    pub(crate) fn load(storage: &Storage) -> Result<Downgrade, Error> {
        let Some(record) = storage.get(Table::Cluster, DOWNGRADE)? else {
            return Ok(Downgrade::default());
        };
        let damaged = || Error::Damaged {
            table: "cluster",
            reason: format!("unreadable downgrade info: {}", record.escape_ascii()),
        };
        let record = std::str::from_utf8(&record).map_err(|_| damaged())?;
        if record == Downgrade::default().record() {
            return Ok(Downgrade::default());
        }
        let target = record.split('"').nth(3).and_then(Version::parse);
        let downgrade = Downgrade { target };
        // Each downgrade has exactly one encoding.
        if target.is_none() || downgrade.record() != record {
            return Err(damaged());
        }
        Ok(downgrade)
    }

    pub(crate) fn save(&self, batch: &mut Batch) {
        batch.put(Table::Cluster, DOWNGRADE, self.record().as_bytes());
    }

    /// The JSON text that etcd 3.7.5 stores.
    fn record(&self) -> String {
        let target = self.target.map(|target| target.to_string()).unwrap_or_default();
        let enabled = self.target.is_some();
        format!("{{\"target-version\":\"{target}\",\"enabled\":{enabled}}}")
    }
}
