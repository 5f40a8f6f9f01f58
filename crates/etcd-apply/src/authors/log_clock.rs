//! Turns the times of the leaders into one that runs backwards only at a recorded jump.

use etcd_mvcc::{ClockJump, ClockJumps};
use etcd_proto::backuppb::Point;
use etcd_raft::{Entry, Payload};
use etcd_storage::{Batch, Storage, Table};

use crate::Error;

/// The revision of the empty store.
const EMPTY_REVISION: i64 = 1;
/// The keys of `latest_micros` and `open_index` in [`Table::Raft`].
const TIME: &[u8] = b"time";
const OPEN_INDEX: &[u8] = b"clockJumpIndex";

/// The time of the latest entry that had one. It is part of the state, so that all members agree on it.
#[derive(Debug)]
pub(crate) struct LogClock {
    latest_micros: i64,
    saved_micros: i64,
    /// A leader reports a jump by two entries without commands. This is the first of the latest pair.
    open_index: Option<u64>,
    jumps: ClockJumps,
}

impl LogClock {
    pub(crate) fn load(storage: &Storage) -> Result<LogClock, Error> {
        let number = |key| {
            let row = storage.get(Table::Raft, key)?.unwrap_or_default();
            Ok::<_, Error>(<[u8; 8]>::try_from(&row[..]).ok())
        };
        let saved_micros = number(TIME)?.map_or(0, i64::from_be_bytes);
        Ok(LogClock {
            latest_micros: saved_micros,
            saved_micros,
            open_index: number(OPEN_INDEX)?.map(u64::from_be_bytes),
            jumps: ClockJumps::load(storage)?,
        })
    }

    /// The time of the next entry, into which its leader wrote `leader_micros`. Zero stands for none.
    /// `revision` is the one before the entry.
    pub(crate) fn advance(
        &mut self,
        entry: &Entry,
        leader_micros: i64,
        revision: i64,
        batch: &mut Batch,
    ) -> i64 {
        if leader_micros <= 0 {
            return 0;
        }
        if self.latest_micros == 0 && revision <= EMPTY_REVISION {
            self.jumps.start_micros = Some(leader_micros);
            self.jumps.save(batch);
        }
        let index = entry.position.index.saturating_sub(1);
        let before = Point { index, revision, time_micros: self.latest_micros, ..Point::default() };
        let is_empty = matches!(&entry.payload, Payload::Commands(all) if all.is_empty());
        let mut jump = ClockJump::inferred(before, leader_micros);
        if is_empty && self.open_index == Some(index) {
            jump = Some(ClockJump::measured(before, leader_micros));
        } else if is_empty {
            self.open_index = Some(entry.position.index);
            batch.put(Table::Raft, OPEN_INDEX, &entry.position.index.to_be_bytes());
        }
        self.latest_micros = self.latest_micros.max(leader_micros);
        if let Some(jump) = jump {
            self.latest_micros = leader_micros;
            self.jumps.add(jump);
            self.jumps.save(batch);
        }
        self.latest_micros
    }

    /// Whether an entry of this cluster has had a time.
    pub(crate) fn has_time(&self) -> bool {
        self.latest_micros != 0
    }

    pub(crate) fn save(&mut self, batch: &mut Batch) {
        if self.saved_micros != self.latest_micros {
            self.saved_micros = self.latest_micros;
            batch.put(Table::Raft, TIME, &self.latest_micros.to_be_bytes());
        }
    }
}
