//! Applies the rest of a log to a state while no member runs.

use bytes::Bytes;
use etcd_storage::Log;

use crate::log::records::{decode_entry, last_of};
use crate::state_machine::adapter::entry_from_openraft;
use crate::state_machine::apply_and_save;
use crate::{Applied, Entry, Error, HardState, Position, StateMachine};

/// The most entries of a batch.
const APPLY_ENTRIES: u64 = 64;
/// The most bytes of a batch, unless a single entry is larger.
const APPLY_BYTES: usize = 1 << 20;

/// Applies all entries after the state's position, committed or not, and returns the new position. The state must be
/// a copy: a member must not run with entries that its cluster may never commit.
///
/// # Errors
/// The log or the state is damaged, or they do not fit each other.
pub fn replay<M: StateMachine>(log: &Log, machine: &mut M) -> Result<Applied, Error> {
    replay_through(log, machine, u64::MAX)
}

/// Applies the entries that are known to be committed, and returns the later ones.
///
/// # Errors
/// As [`replay`].
pub fn replay_committed<M: StateMachine>(log: &Log, machine: &mut M) -> Result<Vec<Entry>, Error> {
    let applied = replay_through(log, machine, HardState::load(log)?.commit.index)?.position;
    if Position::of(last_of(log)?) <= applied {
        return Ok(Vec::new());
    }
    Ok(decode(log.read(applied.index..log.indexes().end)?)?.0)
}

/// All entries of a log.
///
/// # Errors
/// The log cannot be read.
pub fn read_entries(log: &Log) -> Result<Vec<Entry>, Error> {
    let indexes = log.indexes();
    Ok(if indexes.is_empty() { Vec::new() } else { decode(log.read(indexes)?)?.0 })
}

fn replay_through<M: StateMachine>(
    log: &Log,
    machine: &mut M,
    last: u64,
) -> Result<Applied, Error> {
    let mut applied = Applied::load(machine.storage())?;
    if Position::of(last_of(log)?) <= applied.position {
        return Ok(applied);
    }
    // Openraft's indexes start at 0, so the last applied index is the index of the next entry.
    let mut next = applied.position.index;
    let indexes = log.indexes();
    if indexes.start > next {
        return Err(Error::Damaged(format!(
            "the state reaches entry {next}, but the raft log starts only after entry {}",
            indexes.start
        )));
    }
    let last = last.min(indexes.end);
    while next < last {
        let end = last.min(next + APPLY_ENTRIES);
        let (entries, times_micros) = decode(log.read_up_to(next..end, APPLY_BYTES)?)?;
        let end = next + entries.len() as u64;
        if !machine.tracks_members() {
            applied.record_removals(&entries);
        }
        applied.advance(&entries);
        let done = apply_and_save(machine, &entries, &times_micros, &applied);
        done.map_err(|error| Error::Damaged(format!("entries {next} to {end}: {error}")))?;
        next = end;
    }
    Ok(applied)
}

/// Returns the entries, and their times.
fn decode(records: Vec<Bytes>) -> Result<(Vec<Entry>, Vec<i64>), Error> {
    let entries = records.into_iter().map(|record| {
        let entry = entry_from_openraft(decode_entry(record)?);
        entry.map_err(|error| Error::Damaged(error.to_string()))
    });
    entries.collect()
}
