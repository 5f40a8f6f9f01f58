//! Remembers the key counts of recent pages at old revisions.
//!
//! Each page of a list reports how many keys are left. The index cannot count at a revision after which many keys were
//! created or deleted, so the rest of the range would be walked for each page. But the next page has the same end and
//! revision, and its count is the last one less the keys between their starts.

use std::collections::VecDeque;

use bytes::Bytes;
use parking_lot::Mutex;

use crate::{Error, KeyRange};

/// The number of lists in progress that are remembered.
const CAPACITY: usize = 64;
/// Longer keys are not kept.
const MAX_KEY_BYTES: usize = 4 << 10;

/// A published revision, and how often a snapshot had replaced the store when it was read.
pub(crate) type Version = (i64, u64);

#[derive(Debug, Default)]
pub(crate) struct PageCounts {
    /// The one that was used last is at the end.
    pages: Mutex<VecDeque<Page>>,
}

#[derive(Debug)]
struct Page {
    version: Version,
    start: Bytes,
    end: Option<Bytes>,
    count: u64,
}

impl PageCounts {
    /// Counts the keys of `range`. `walk` counts those of any range at the same version, one by one.
    pub(crate) fn count(
        &self,
        range: &KeyRange,
        version: Version,
        walk: impl FnOnce(KeyRange) -> Result<u64, Error>,
    ) -> Result<u64, Error> {
        let (start, end) = match range {
            KeyRange::From(start) => (start, None),
            KeyRange::Span(start, end) if start < end => (start, Some(end)),
            _ => return walk(range.clone()),
        };
        let count = match self.take_previous(version, start, end) {
            Some(previous) => {
                previous.count.saturating_sub(walk(KeyRange::Span(previous.start, start.clone()))?)
            }
            None => walk(range.clone())?,
        };
        if start.len().max(end.map_or(0, Bytes::len)) <= MAX_KEY_BYTES {
            // Copies, since the keys may be parts of a large request.
            let copy = |key: &Bytes| Bytes::copy_from_slice(key);
            let mut pages = self.pages.lock();
            if pages.len() == CAPACITY {
                pages.pop_front();
            }
            pages.push_back(Page { version, start: copy(start), end: end.map(copy), count });
        }
        Ok(count)
    }

    /// Takes the page of the same list that starts last, but not after `start`.
    fn take_previous(&self, version: Version, start: &Bytes, end: Option<&Bytes>) -> Option<Page> {
        let mut pages = self.pages.lock();
        let earlier = pages.iter().enumerate().filter(|(_, page)| {
            page.version == version && page.end.as_ref() == end && page.start <= *start
        });
        let (at, _) = earlier.max_by_key(|(_, page)| &page.start)?;
        pages.remove(at)
    }
}

#[cfg(test)]
mod tests {
    use etcd_storage::{Batch, Storage, StorageOptions};

    use super::*;
    use crate::{LeaseChange, Mvcc, Previous, PutArgs};

    fn key(number: u32) -> Bytes {
        format!("k{number:05}").into()
    }

    #[test]
    fn the_pages_of_a_list_walk_each_key_twice() {
        let (counts, mut walked) = (PageCounts::default(), 0);
        for start in (0..1000).step_by(100) {
            let count = counts.count(&KeyRange::From(key(start)), (7, 0), |range| {
                let keys = (0..1000).filter(|number| range.contains(&key(*number))).count() as u64;
                walked += keys;
                Ok(keys)
            });
            assert_eq!(count.expect("a count"), u64::from(1000 - start));
        }
        assert_eq!(walked, 1000 + 900);
    }

    #[test]
    fn counts_at_old_revisions_are_right_in_any_order() {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let storage = Storage::open(directory.path(), StorageOptions::default()).expect("a state");
        let (mvcc, mut writer) = Mvcc::open(storage.clone()).expect("a store");
        // Revision 2 has the even keys below 100, revision 3 all of them, and revision 4 many more.
        for numbers in [(0..100).step_by(2), (0..100).step_by(1), (0..9000).step_by(1)] {
            let mut batch = Batch::new();
            let mut txn = writer.begin(&mut batch);
            for number in numbers {
                let (lease, previous) = (LeaseChange::Set(0), Previous::Ignored);
                txn.put(PutArgs { key: &key(number), value: Some(b"v"), lease, previous })
                    .expect("a put");
            }
            txn.finish();
            storage.commit(batch).expect("committed");
            writer.publish();
        }
        for start in [0, 10, 10, 60, 20, 90, 40] {
            for (revision, step) in [(2, 2), (3, 1)] {
                let count = |range| mvcc.reader().count(&range, revision).expect("a count");
                assert_eq!(count(KeyRange::From(key(start))), u64::from(100 - start) / step);
                let span = KeyRange::Span(key(start), key(50));
                assert_eq!(count(span), u64::from(50_u32.saturating_sub(start)) / step);
            }
        }
        // The next page does not walk the rest, or it would correct this count.
        let reader = mvcc.reader();
        reader.store.page_counts.pages.lock().iter_mut().for_each(|page| page.count += 1000);
        assert_eq!(reader.count(&KeyRange::From(key(95)), 3).expect("a count"), 1005);
    }
}
