//! How many bytes and commands the log has from an index on, also where its entries are only on disk.

use std::collections::VecDeque;
use std::ops::Range;

use prost::encoding::{DecodeContext, decode_key, skip_field};

/// The bytes of entries between two samples, and so the precision of the results.
const SAMPLE_BYTES: u64 = 256 << 10;
/// The field of a `raftpb.ProposalBatch` that has a command.
const PROPOSAL_FIELD: u32 = 1;

/// Counts what was appended. Truncated entries stay counted.
#[derive(Default)]
pub(super) struct Growth {
    /// Invariant: ascending by index.
    samples: VecDeque<Sample>,
    bytes: u64,
    commands: u64,
}

/// The counts before an entry.
struct Sample {
    index: u64,
    bytes: u64,
    commands: u64,
}

impl Growth {
    /// Begins with the entries of an earlier process, which have about `bytes`. They count as one piece, and as one
    /// command each.
    pub(super) fn after(stored: Range<u64>, bytes: u64) -> Growth {
        if stored.is_empty() {
            return Growth::default();
        }
        let commands = stored.end - stored.start;
        let first = Sample { index: stored.start, bytes: 0, commands: 0 };
        let samples = [first, Sample { index: stored.end, bytes, commands }].into();
        Growth { samples, bytes, commands }
    }

    /// Counts the next entry, which has the encoded `batch` of commands.
    pub(super) fn push(&mut self, index: u64, entry_bytes: usize, batch: &[u8]) {
        if self.samples.back().is_none_or(|last| self.bytes - last.bytes >= SAMPLE_BYTES) {
            self.samples.push_back(Sample { index, bytes: self.bytes, commands: self.commands });
        }
        self.bytes += entry_bytes as u64;
        self.commands += count_commands(batch);
    }

    /// Forgets the entries from `index` on.
    pub(super) fn truncate(&mut self, index: u64) {
        self.samples.truncate(self.samples.partition_point(|sample| sample.index < index));
    }

    /// Forgets the entries up to `index`.
    pub(super) fn purge(&mut self, index: u64) {
        let purged = self.samples.partition_point(|sample| sample.index <= index);
        self.samples.drain(..purged.saturating_sub(1));
    }

    /// The first index from which on the entries have about `bytes` at most; 0 if all counted ones have no more.
    pub(super) fn first_within(&self, bytes: u64) -> u64 {
        let beyond = self.samples.partition_point(|sample| self.bytes - sample.bytes > bytes);
        match beyond {
            0 => 0,
            _ => self.samples[beyond.min(self.samples.len() - 1)].index,
        }
    }

    /// An index from which on the entries have at least this many commands; 0 if all counted ones have fewer.
    pub(super) fn first_with(&self, commands: u64) -> u64 {
        let enough = self.samples.partition_point(|it| self.commands - it.commands >= commands);
        enough.checked_sub(1).map_or(0, |last| self.samples[last].index)
    }
}

fn count_commands(mut batch: &[u8]) -> u64 {
    let mut commands = 0;
    while !batch.is_empty()
        && let Ok((field, wire_type)) = decode_key(&mut batch)
        && skip_field(wire_type, field, &mut batch, DecodeContext::default()).is_ok()
    {
        commands += u64::from(field == PROPOSAL_FIELD);
    }
    commands
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_entries_of_an_earlier_process_count() {
        let mut growth = Growth::after(10..20, 100 << 20);
        assert_eq!([99 << 20, 100 << 20].map(|bytes| growth.first_within(bytes)), [20, 0]);
        (20..30).for_each(|index| growth.push(index, 1 << 20, &[0x0a, 0]));
        assert_eq!([5 << 20, 100 << 20].map(|bytes| growth.first_within(bytes)), [25, 20]);
        assert_eq!([10, 11].map(|commands| growth.first_with(commands)), [20, 10]);
    }

    #[test]
    fn indexes_are_found_by_bytes_and_by_commands() {
        // Two commands and a time.
        let (batch, mut growth) = ([0x0a, 1, 7, 0x0a, 0, 0x10, 9], Growth::default());
        (10..110).for_each(|index| growth.push(index, 1 << 20, &batch));
        assert_eq!([1, 5 << 20, 100 << 20].map(|bytes| growth.first_within(bytes)), [109, 105, 0]);
        assert_eq!([9, 200, 201].map(|commands| growth.first_with(commands)), [105, 10, 0]);
        growth.purge(99);
        assert_eq!((growth.first_within(5 << 20), growth.first_with(30)), (105, 0));
        growth.truncate(105);
        assert_eq!(growth.first_with(2), 104);
    }
}
