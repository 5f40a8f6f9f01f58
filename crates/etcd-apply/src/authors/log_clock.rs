//! Turns the times of the leaders into one that does not run backwards.

use etcd_storage::{Batch, Storage, Table};

use crate::Error;

/// The key of the latest time in [`Table::Raft`].
const TIME: &[u8] = b"time";
/// A longer step back is a corrected clock. Otherwise a leader that is years ahead would stop time for years.
const MAX_SKEW_MICROS: i64 = 5 * 60 * 1_000_000;

/// The time of the latest entry that had one. It is part of the state, so that all members agree on it.
#[derive(Debug)]
pub(crate) struct LogClock {
    latest_micros: i64,
    saved_micros: i64,
}

impl LogClock {
    pub(crate) fn load(storage: &Storage) -> Result<LogClock, Error> {
        let row = storage.get(Table::Raft, TIME)?.unwrap_or_default();
        let saved_micros = row[..].try_into().map_or(0, i64::from_be_bytes);
        Ok(LogClock { latest_micros: saved_micros, saved_micros })
    }

    /// The time of the next entry, into which its leader wrote `leader_micros`. Zero stands for none.
    pub(crate) fn advance(&mut self, leader_micros: i64) -> i64 {
        if leader_micros <= 0 {
            return 0;
        }
        if !(0..=MAX_SKEW_MICROS).contains(&(self.latest_micros - leader_micros)) {
            self.latest_micros = leader_micros;
        }
        self.latest_micros
    }

    pub(crate) fn save(&mut self, batch: &mut Batch) {
        if self.saved_micros != self.latest_micros {
            self.saved_micros = self.latest_micros;
            batch.put(Table::Raft, TIME, &self.latest_micros.to_be_bytes());
        }
    }
}
