//! The restore with which a timeline began.

use std::fmt;

use etcd_storage::{Batch, Storage, Table};

use crate::{Error, TimelineId};

/// The row in [`Table::Meta`] that takes it from a restore to the uploader of the new cluster.
const KEY: &[u8] = b"restoredFrom";

/// A state of an earlier timeline.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct Origin {
    /// The timeline that was restored.
    pub timeline: TimelineId,
    /// The revision there, before any bump.
    pub revision: i64,
}

impl Origin {
    /// The origin of a state that is restored now.
    pub fn new(timeline: TimelineId, revision: i64) -> Origin {
        Origin { timeline, revision }
    }

    /// Records it in the restored state.
    pub fn save(&self, batch: &mut Batch) {
        batch.put(Table::Meta, KEY, self.to_string().as_bytes());
    }

    /// Its text; empty for a state that was never restored. May block.
    pub(crate) fn load(storage: &Storage) -> Result<String, Error> {
        Ok(String::from_utf8_lossy(&storage.get(Table::Meta, KEY)?.unwrap_or_default()).into())
    }

    pub(crate) fn parse(text: &str) -> Option<Origin> {
        let (revision, timeline) = text.strip_prefix("revision ")?.split_once(" of timeline ")?;
        Some(Origin { timeline: timeline.parse().ok()?, revision: revision.parse().ok()? })
    }
}

impl fmt::Display for Origin {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "revision {} of timeline {}", self.revision, self.timeline)
    }
}
