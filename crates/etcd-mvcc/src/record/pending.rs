//! Records of puts that are not committed to storage yet.

use bytes::Bytes;

use crate::Revision;

/// Capacity that is kept between batches.
const RECORDS_KEPT: usize = 4096;

/// The encoded records of all unpublished puts, in the order of their revisions. Their events share them.
#[derive(Debug, Default)]
pub(crate) struct Pending(Vec<(Revision, Bytes)>);

/// An empty set of records, for readers of published revisions.
pub(crate) static EMPTY: Pending = Pending(Vec::new());

impl Pending {
    /// Adds a put, which must be newer than all others.
    pub(crate) fn push(&mut self, revision: Revision, record: Bytes) {
        self.0.push((revision, record));
    }

    /// Whether the record of a put is here; otherwise it is in storage. The put must not be
    /// compacted.
    pub(crate) fn contains(&self, revision: Revision) -> bool {
        self.0.first().is_some_and(|(first, _)| *first <= revision)
    }

    /// The encoded record of a put.
    pub(crate) fn get(&self, revision: Revision) -> Option<Bytes> {
        let index = self.0.binary_search_by_key(&revision, |(revision, _)| *revision).ok()?;
        Some(self.0[index].1.clone())
    }

    /// Removes all records, once they are in storage.
    pub(crate) fn clear(&mut self) {
        self.0.clear();
        self.0.shrink_to(RECORDS_KEPT);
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
        for (main, record) in [(5, "five"), (6, ""), (8, "eight")] {
            pending.push(revision(main), record.into());
            assert_eq!(pending.get(revision(main)), Some(record.into()));
        }
        assert!(!pending.contains(revision(4)));
        assert!(pending.contains(revision(5)) && pending.contains(revision(8)));
        assert_eq!(pending.get(revision(5)), Some("five".into()));
        assert_eq!(pending.get(revision(7)), None);
        pending.clear();
        assert!(!pending.contains(revision(8)));
        assert_eq!(pending.get(revision(8)), None);
    }
}
