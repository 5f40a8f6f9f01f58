//! The entries after a snapshot, as raft left them.

use std::ops::Range;
use std::sync::{Mutex, PoisonError};

use etcd_proto::raftpb::Entry;

use crate::Error;
use crate::record_index::{RecordIndex, Run};
use crate::segment::{Segment, Window};

/// Entries with consecutive indexes.
#[derive(Debug)]
pub struct Log<'w> {
    segments: &'w [Segment],
    /// The part of a segment that was read last: the next entry is probably in it.
    window: Mutex<Window<'w>>,
    /// The index of the first entry, or where it would be.
    first: u64,
    /// Invariant: each begins where the one before ends.
    pieces: Vec<Piece<'w>>,
}

/// The part of a run that was not overwritten.
#[derive(Debug)]
struct Piece<'w> {
    run: &'w Run,
    indexes: Range<u64>,
}

impl<'w> Log<'w> {
    /// Replays the log as raft wrote it: an entry replaces all entries from its index on, and a
    /// snapshot from the leader replaces a log that conflicts with it.
    pub(crate) fn after(
        segments: &'w [Segment],
        record_index: &'w RecordIndex,
        (index, term): (u64, u64),
    ) -> Result<Log<'w>, Error> {
        let window = Mutex::new(Window::new(&segments[0]));
        let mut log = Log { segments, window, first: index + 1, pieces: Vec::new() };
        // Whether the entry at the snapshot's index has a different term than the snapshot.
        let mut conflicts = false;
        let mut records = record_index.runs_before_snapshot(index, term).peekable();
        for (position, run) in record_index.runs.iter().enumerate() {
            while records.next_if(|record| *record <= position).is_some() {
                conflicts = false;
            }
            if run.first <= index {
                log.pieces.clear();
                conflicts = run.end() > index && run.term != term;
            }
            if !conflicts && run.end() > log.first {
                log.push(run)?;
            }
        }
        Ok(log)
    }

    fn push(&mut self, run: &'w Run) -> Result<(), Error> {
        let first = run.first.max(self.first);
        if first > self.indexes().end {
            let expected = self.indexes().end;
            let file = self.segments[run.segment].path.clone();
            return Err(Error::Gap { file, expected, found: first });
        }
        while self.pieces.pop_if(|piece| piece.indexes.start >= first).is_some() {}
        if let Some(last) = self.pieces.last_mut() {
            last.indexes.end = first;
        }
        self.pieces.push(Piece { run, indexes: first..run.end() });
        Ok(())
    }

    /// The indexes of the entries. If there are none, the range is empty and starts after the
    /// snapshot.
    pub fn indexes(&self) -> Range<u64> {
        self.first..self.pieces.last().map_or(self.first, |piece| piece.indexes.end)
    }

    /// The term of an entry, if the log has it.
    pub fn term(&self, index: u64) -> Option<u64> {
        self.piece(index).map(|piece| piece.run.term)
    }

    /// Reads an entry from its file. Sequential reads are fastest.
    ///
    /// # Errors
    /// `NoEntry` outside of [`Log::indexes`]; `Io`; `Damaged` when the file has changed.
    pub fn read(&self, index: u64) -> Result<Entry, Error> {
        let run = self.piece(index).ok_or(Error::NoEntry { index })?.run;
        let offset = run.offsets[(index - run.first) as usize];
        let segment = &self.segments[run.segment];
        let mut window = self.window.lock().unwrap_or_else(PoisonError::into_inner);
        if !window.is_of(segment) {
            *window = Window::new(segment);
        }
        window.entry(offset)
    }

    fn piece(&self, index: u64) -> Option<&Piece<'w>> {
        let position = self.pieces.partition_point(|piece| piece.indexes.end <= index);
        self.pieces.get(position).filter(|piece| piece.indexes.contains(&index))
    }
}
