//! What reads have found out about the damaged blocks of a file.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use etcd_disk::Error;

/// A row of revisions whose value cannot be read.
#[derive(Debug, Clone)]
pub struct LostRow {
    /// The key of the row.
    pub key: Bytes,
    /// The summary of its value. Without an index file it is the damaged value itself.
    pub summary: Bytes,
    /// Whether a checksum has confirmed the summary. Otherwise the damage may have changed any part of it.
    pub is_summary_verified: bool,
    /// Its number in the file.
    pub(crate) number: u32,
}

/// The damage of one file.
#[derive(Debug, Default)]
pub(crate) struct FileDamage {
    /// The last finding for each block that has ever failed.
    pub(crate) blocks: BTreeMap<usize, BlockDamage>,
    /// Compressed blocks in which the search for a flipped bit has failed. It takes up to a second.
    pub(crate) uncorrectable: BTreeSet<usize>,
    /// See [`Contents::set_only_copy`](crate::Contents::set_only_copy).
    pub(crate) is_only_copy: bool,
}

#[derive(Debug, Clone)]
pub(crate) struct BlockDamage {
    pub(crate) error: Error,
    /// Includes deleted rows. `None` if all rows are lost, and even their keys are unknown.
    pub(crate) lost: Option<Vec<LostRow>>,
}

impl BlockDamage {
    /// Fails if the row with this key is lost.
    pub(crate) fn check(&self, key: &[u8]) -> Result<(), Error> {
        match self.lost.iter().flatten().any(|row| row.key == key) {
            true => Err(self.error.clone()),
            false => Ok(()),
        }
    }
}
