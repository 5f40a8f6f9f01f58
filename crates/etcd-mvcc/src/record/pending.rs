//! Records of puts that are not committed to storage yet.

use bytes::Bytes;

use crate::Revision;
use crate::record::{self, Record};

/// Capacity that is kept between batches.
const RECORDS_KEPT: usize = 4096;
const BYTES_KEPT: usize = 1 << 20;

/// The records of all unpublished puts. They share one buffer, as few of them are ever read, and an
/// allocation for each would cost more.
#[derive(Debug, Default)]
pub(crate) struct Pending {
    /// The revision of each put, ascending, and where its record ends. It starts where the one
    /// before it ends.
    ends: Vec<(Revision, usize)>,
    records: Vec<u8>,
}

/// An empty set of records, for readers of published revisions.
pub(crate) static EMPTY: Pending = Pending { ends: Vec::new(), records: Vec::new() };

impl Pending {
    /// Adds a put, which must be newer than all others, and returns its encoded record.
    pub(crate) fn push(&mut self, revision: Revision, record: &Record<'_>) -> &[u8] {
        let start = self.records.len();
        record::encode(record, &mut self.records);
        self.ends.push((revision, self.records.len()));
        &self.records[start..]
    }

    /// Whether the record of a put is here; otherwise it is in storage. The put must not be
    /// compacted.
    pub(crate) fn contains(&self, revision: Revision) -> bool {
        self.ends.first().is_some_and(|(first, _)| *first <= revision)
    }

    /// The encoded record of a put.
    pub(crate) fn get(&self, revision: Revision) -> Option<Bytes> {
        let index = self.ends.binary_search_by_key(&revision, |(revision, _)| *revision).ok()?;
        let start = index.checked_sub(1).map_or(0, |before| self.ends[before].1);
        Some(Bytes::copy_from_slice(&self.records[start..self.ends[index].1]))
    }

    /// Removes all records, once they are in storage.
    pub(crate) fn clear(&mut self) {
        self.ends.clear();
        self.ends.shrink_to(RECORDS_KEPT);
        self.records.clear();
        self.records.shrink_to(BYTES_KEPT);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn records_are_found_until_they_are_cleared() {
        let revision = |main| Revision { main, sub: 0 };
        let mut pending = Pending::default();
        assert!(!pending.contains(revision(5)));
        for (main, value) in [(5, &b"five"[..]), (6, b""), (8, b"eight")] {
            let record = Record { key: b"k", mod_revision: main, value, ..Record::default() };
            let stored = pending.push(revision(main), &record).to_vec();
            assert_eq!(Record::parse(&stored), Ok(record));
            assert_eq!(pending.get(revision(main)).as_deref(), Some(&stored[..]));
        }
        assert!(!pending.contains(revision(4)));
        assert!(pending.contains(revision(5)) && pending.contains(revision(8)));
        let first = pending.get(revision(5)).expect("it was put");
        assert_eq!(Record::parse(&first).map(|record| record.value), Ok(&b"five"[..]));
        assert_eq!(pending.get(revision(7)), None);
        pending.clear();
        assert!(!pending.contains(revision(8)));
        assert_eq!(pending.get(revision(8)), None);
    }
}
