//! The in-memory index of a log's records, in file order.

use etcd_proto::raftpb::HardState;
use etcd_proto::walpb::{Metadata, Snapshot};
use prost::Message as _;

use crate::record::{EntryPosition, Record, kind};

/// The in-memory index of a log's records.
#[derive(Debug, Default)]
pub(crate) struct RecordIndex {
    pub(crate) metadata: Option<Metadata>,
    pub(crate) hard_state: HardState,
    pub(crate) runs: Vec<Run>,
    pub(crate) snapshots: Vec<Snapshot>,
    /// For each snapshot the number of runs before it.
    pub(crate) runs_before: Vec<usize>,
}

/// Entries with consecutive indexes, of one term and in one segment. A log has millions of entries,
/// but few runs.
#[derive(Debug)]
pub(crate) struct Run {
    /// The index of its segment.
    pub(crate) segment: usize,
    pub(crate) term: u64,
    /// The index of its first entry.
    pub(crate) first: u64,
    /// Where in the segment the frame of each entry begins.
    pub(crate) offsets: Vec<u64>,
}

impl Run {
    /// The index after the last entry.
    pub(crate) fn end(&self) -> u64 {
        self.first + self.offsets.len() as u64
    }
}

impl RecordIndex {
    /// Adds a record of a segment. The error says why the record is invalid.
    pub(crate) fn add(
        &mut self,
        segment: usize,
        offset: u64,
        record: Record<'_>,
    ) -> Result<(), &'static str> {
        match record.kind {
            kind::METADATA => self.add_metadata(record.data)?,
            kind::ENTRY => {
                let entry = EntryPosition::decode(record.data).map_err(|_| "not an entry")?;
                self.add_entry(segment, offset, entry)?;
            }
            kind::HARD_STATE => {
                self.hard_state = HardState::decode(record.data).map_err(|_| "not a hard state")?;
            }
            kind::SNAPSHOT => {
                let snapshot = Snapshot::decode(record.data).map_err(|_| "not a snapshot")?;
                if snapshot.index == u64::MAX {
                    return Err("a snapshot with an impossible index");
                }
                self.runs_before.push(self.runs.len());
                self.snapshots.push(snapshot);
            }
            _ => return Err("a record of an unknown type"),
        }
        Ok(())
    }

    /// Removes the snapshots beyond the commit index of the last hard state. They are invalid: a
    /// member that was killed before it saved the hard state restarts from an older snapshot.
    pub(crate) fn drop_uncommitted_snapshots(&mut self) {
        let commit = self.hard_state.commit;
        let mut kept = self.snapshots.iter().map(|snapshot| snapshot.index <= commit);
        self.runs_before.retain(|_| kept.next().expect("both lists have the same length"));
        self.snapshots.retain(|snapshot| snapshot.index <= commit);
    }

    /// The number of runs before each record of a snapshot, in order. It may be recorded twice.
    pub(crate) fn runs_before_snapshot(
        &self,
        index: u64,
        term: u64,
    ) -> impl Iterator<Item = usize> {
        let records = self.snapshots.iter().zip(&self.runs_before);
        records
            .filter(move |(snapshot, _)| (snapshot.index, snapshot.term) == (index, term))
            .map(|(_, position)| *position)
    }

    fn add_metadata(&mut self, data: &[u8]) -> Result<(), &'static str> {
        let metadata = Metadata::decode(data).map_err(|_| "not the log's metadata")?;
        match self.metadata.replace(metadata) {
            Some(before) if before != metadata => Err("earlier segments belong to another member"),
            _ => Ok(()),
        }
    }

    fn add_entry(
        &mut self,
        segment: usize,
        offset: u64,
        entry: EntryPosition,
    ) -> Result<(), &'static str> {
        if entry.index == u64::MAX {
            return Err("an entry with an impossible index");
        }
        // A snapshot record ends a run, so that it always lies between two runs.
        let follows_snapshot = self.runs_before.last() == Some(&self.runs.len());
        match self.runs.last_mut() {
            Some(run)
                if !follows_snapshot
                    && (run.segment, run.term, run.end()) == (segment, entry.term, entry.index) =>
            {
                run.offsets.push(offset);
            }
            _ => self.runs.push(Run {
                segment,
                term: entry.term,
                first: entry.index,
                offsets: vec![offset],
            }),
        }
        Ok(())
    }
}
