//! The record of the jumps of the clock that dates the states.

use etcd_proto::backuppb::Point;
use etcd_storage::{Batch, Storage, Table};
use prost::Message as _;

/// The key in [`Table::Raft`].
const ROW: &[u8] = b"clockJumps";
/// Older jumps are forgotten. Each upload of the backup repeats them all, in about 40 bytes each.
const MAX_JUMPS: usize = 32;
/// Clocks that differ by no more than this count as the same.
pub(crate) const MAX_SKEW_MICROS: i64 = 2_000_000;
/// No cluster rests for so long. A clock that has started in 1970 or 2000 makes such a step.
const MAX_PAUSE_MICROS: i64 = 5 * 365 * 24 * 3600 * 1_000_000;

/// The leader's clock was set, or a leader with another clock has taken over.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct ClockJump {
    /// The revision before it.
    #[prost(int64, tag = "1")]
    revision: i64,
    /// The last index of the log before it.
    #[prost(uint64, tag = "2")]
    index: u64,
    #[prost(int64, tag = "3")]
    pub(crate) from_micros: i64,
    #[prost(int64, tag = "4")]
    pub(crate) to_micros: i64,
    /// Whether both times are of one instant. Otherwise a pause of unknown length lies between them.
    #[prost(bool, tag = "5")]
    pub(crate) is_measured: bool,
}

impl ClockJump {
    /// A jump after the state `before`, at the time of that state.
    pub fn measured(before: Point, to_micros: i64) -> ClockJump {
        let Point { revision, index, time_micros: from_micros, .. } = before;
        ClockJump { revision, index, from_micros, to_micros, is_measured: true }
    }

    /// The jump that shows in the times of two consecutive states, if no pause explains them.
    pub fn inferred(before: Point, next_micros: i64) -> Option<ClockJump> {
        let step = next_micros.saturating_sub(before.time_micros);
        let is_jump = !(-MAX_SKEW_MICROS..=MAX_PAUSE_MICROS).contains(&step);
        (is_jump && before.time_micros > 0)
            .then(|| ClockJump { is_measured: false, ..ClockJump::measured(before, next_micros) })
    }

    pub(crate) fn position(&self) -> Position {
        (self.revision, self.index)
    }
}

/// Orders states and jumps: a revision, and an index of the log or zero.
pub(crate) type Position = (i64, u64);

pub(crate) fn position(state: Point) -> Position {
    (state.revision, state.index)
}

/// The newest jumps of one history.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct ClockJumps {
    /// Invariant: their positions ascend.
    #[prost(message, repeated, tag = "1")]
    pub(crate) all: Vec<ClockJump>,
    /// The time that the first clock showed while the store was still empty, if a member has seen that.
    #[prost(int64, optional, tag = "2")]
    pub start_micros: Option<i64>,
}

impl ClockJumps {
    /// Those of a state. May block.
    ///
    /// # Errors
    /// The storage fails.
    pub fn load(storage: &Storage) -> Result<ClockJumps, etcd_storage::Error> {
        let row = storage.get(Table::Raft, ROW)?.unwrap_or_default();
        Ok(ClockJumps::decode(&row[..]).unwrap_or_default())
    }

    /// Replaces those of a state.
    pub fn save(&self, batch: &mut Batch) {
        batch.put(Table::Raft, ROW, &self.encode_to_vec());
    }

    /// Whether no jump is known.
    pub fn is_empty(&self) -> bool {
        self.all.is_empty()
    }

    /// Adds a jump, unless it is known.
    pub fn add(&mut self, jump: ClockJump) {
        if let Err(at) = self.all.binary_search_by_key(&jump.position(), ClockJump::position) {
            self.all.insert(at, jump);
            self.all.drain(..self.all.len().saturating_sub(MAX_JUMPS));
        }
    }

    /// Adds those of another record of the same history.
    pub fn merge(&mut self, other: &ClockJumps) {
        other.all.iter().for_each(|jump| self.add(*jump));
        self.start_micros = self.start_micros.or(other.start_micros);
    }

    /// Adds the jump that two consecutive states show, unless one is known there. Data before format 8 record none.
    pub fn infer(&mut self, before: Point, next: Point) {
        let between = position(before)..position(next);
        if let Some(jump) = ClockJump::inferred(before, next.time_micros)
            && !self.all.iter().any(|known| between.contains(&known.position()))
        {
            self.add(jump);
        }
    }

    /// Whether older jumps may have been forgotten.
    pub(crate) fn is_full(&self) -> bool {
        self.all.len() >= MAX_JUMPS
    }
}
