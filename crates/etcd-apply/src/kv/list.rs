//! A range that is read page by page, all pages at one revision.

use etcd_mvcc::{Fields, FrozenRange, RangePages};

use crate::Error;

/// A range in key order that is being read. Between two pages it holds no lock and no key-values.
#[derive(Debug)]
pub struct List {
    pages: RangePages,
}

impl List {
    pub(crate) fn new(pages: RangePages) -> List {
        List { pages }
    }

    /// The store's revision when the list was started.
    pub fn revision(&self) -> i64 {
        self.pages.revision()
    }

    /// The number of live keys in the whole range, regardless of the limit.
    pub fn count(&self) -> i64 {
        self.pages.count()
    }

    /// Whether the limit leaves out keys.
    pub fn more(&self) -> bool {
        self.pages.more()
    }

    /// The next page of at most `limit` key-values; empty at the end. May block on storage.
    ///
    /// # Errors
    /// `Refused` with `Compacted` if the revision was compacted meanwhile.
    pub fn next(&mut self, limit: usize) -> Result<Fields, Error> {
        Ok(self.pages.next_page(limit)?)
    }

    /// See [`RangePages::next_page_within`].
    ///
    /// # Errors
    /// As [`List::next`].
    pub fn next_within(&mut self, limit: usize, bytes: usize) -> Result<Option<Fields>, Error> {
        Ok(self.pages.next_page_within(limit, bytes)?)
    }

    /// See [`RangePages::next_frozen`].
    ///
    /// # Errors
    /// As [`List::next`].
    pub fn next_frozen(&mut self, limit: usize) -> Result<FrozenRange, Error> {
        Ok(self.pages.next_frozen(limit)?)
    }
}
