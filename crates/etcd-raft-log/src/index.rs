//! The in-memory index of the log: where each entry is on disk, and the current marks.

use std::collections::{BTreeMap, VecDeque};
use std::fs::File;
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::sync::Arc;

use bytes::Bytes;

use crate::frame::Change;

/// The name of an internal mark: the number of the last removed segment, as eight bytes
/// little-endian.
const REMOVED: &str = "";

/// The result of all operations that were written so far.
#[derive(Debug, Default)]
pub(crate) struct LogIndex {
    entries: BTreeMap<u64, EntryLocation>,
    marks: BTreeMap<String, Bytes>,
    /// Invariant: the numbers are consecutive. The last segment is the one that is written.
    segments: VecDeque<Segment>,
}

/// A file of the log.
#[derive(Debug, Clone)]
pub(crate) struct Segment {
    pub(crate) number: u64,
    /// Readers share it. The file is recycled only if there are none.
    pub(crate) file: Arc<File>,
}

#[derive(Debug, Clone, Copy)]
struct EntryLocation {
    segment: u64,
    offset: u64,
    len: usize,
    checksum: u32,
}

/// An entry that was looked up. It can be read after the index is unlocked.
#[derive(Debug)]
pub(crate) struct EntryHandle {
    file: Arc<File>,
    location: EntryLocation,
}

impl LogIndex {
    /// Applies the changes of a frame at `offset` of a segment. Returns whether the frame ends the
    /// segment.
    pub(crate) fn apply(
        &mut self,
        segment: u64,
        offset: u64,
        changes: impl IntoIterator<Item = Change>,
    ) -> bool {
        let mut is_end = false;
        for change in changes {
            match change {
                Change::Entry { index, at, checksum } => {
                    let (offset, len) = (offset + at.start as u64, at.len());
                    self.entries.insert(index, EntryLocation { segment, offset, len, checksum });
                }
                Change::TruncateFrom(index) => drop(self.entries.split_off(&index)),
                Change::PurgeThrough(index) => {
                    self.entries = match index.checked_add(1) {
                        Some(first) => self.entries.split_off(&first),
                        None => BTreeMap::new(),
                    };
                }
                Change::Mark { name, value } => drop(self.marks.insert(name, value)),
                Change::End => is_end = true,
            }
        }
        is_end
    }

    /// The indexes from the first to the last entry; empty if there is none.
    pub(crate) fn indexes(&self) -> Range<u64> {
        let edges = self.entries.first_key_value().zip(self.entries.last_key_value());
        edges.map_or(0..0, |((first, _), (last, _))| *first..last + 1)
    }

    pub(crate) fn find(&self, index: u64) -> Option<EntryHandle> {
        let location = *self.entries.get(&index)?;
        let oldest = self.segments.front()?.number;
        let at = usize::try_from(location.segment - oldest).ok()?;
        Some(EntryHandle { file: self.segments.get(at)?.file.clone(), location })
    }

    pub(crate) fn mark(&self, name: &str) -> Option<&Bytes> {
        self.marks.get(name)
    }

    pub(crate) fn marks(&self) -> impl Iterator<Item = (&str, &Bytes)> {
        self.marks.iter().map(|(name, value)| (&**name, value))
    }

    pub(crate) fn push_segment(&mut self, segment: Segment) {
        self.segments.push_back(segment);
    }

    /// The number of segments.
    pub(crate) fn segments(&self) -> usize {
        self.segments.len()
    }

    /// Checks that no segment is missing before `first`, the first one on disk.
    ///
    /// # Errors
    /// The number of a missing segment.
    pub(crate) fn check_first_segment(&self, first: u64) -> Result<(), u64> {
        let removed = self.marks.get(REMOVED).and_then(|value| Some(*value.first_chunk::<8>()?));
        let needed = removed.map_or(0, u64::from_le_bytes) + 1;
        if first > needed { Err(first - 1) } else { Ok(()) }
    }

    /// Takes the leading segments that hold no entry. Their marks are not needed, as each segment
    /// starts with a copy of all marks. The returned mark must be written before the segments are
    /// removed.
    pub(crate) fn take_obsolete(&mut self) -> Option<(Vec<Segment>, (&'static str, Bytes))> {
        let current = self.segments.back()?.number;
        let segments = self.entries.values().map(|location| location.segment);
        let needed = segments.min().unwrap_or(current);
        let obsolete = self.segments.iter().take_while(|segment| segment.number < needed).count();
        let taken: Vec<_> = self.segments.drain(..obsolete).collect();
        let last = taken.last()?.number;
        Some((taken, (REMOVED, Bytes::copy_from_slice(&last.to_le_bytes()))))
    }
}

impl EntryHandle {
    pub(crate) fn len(&self) -> usize {
        self.location.len
    }

    /// Reads the entry from disk; `None` if the checksum is wrong.
    pub(crate) fn read(&self) -> std::io::Result<Option<Bytes>> {
        let mut bytes = vec![0; self.location.len];
        self.file.read_exact_at(&mut bytes, self.location.offset)?;
        Ok((crc32c::crc32c(&bytes) == self.location.checksum).then(|| Bytes::from(bytes)))
    }
}
