//! Iterates over the entries of a bucket.

use bytes::Bytes;

use crate::page::{BUCKET_FLAG, ELEMENT_BYTES, HEADER_BYTES, Kind, read_u32, read_u64};
use crate::reader::{Page, Root};
use crate::{BoltReader, Bucket, Error};

/// An entry of a bucket.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Entry {
    /// The key.
    pub key: Bytes,
    /// The value or bucket.
    pub content: Content,
}

/// The content of an entry.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Content {
    /// A value.
    Value(Bytes),
    /// A nested bucket.
    Bucket(Bucket),
}

/// An iterator over the entries of a bucket in key order. It reads pages as needed, and ends after
/// an error.
#[derive(Debug)]
pub struct Entries<'f> {
    reader: &'f BoltReader,
    /// The root of the bucket, until it is read.
    start: Option<Root>,
    /// The pages from the root to the current leaf, each with the index of its next element.
    path: Vec<(Page, usize)>,
    last_key: Option<Bytes>,
    /// How many pages can still be read. Each page occurs only once in a tree, so this detects
    /// cycles.
    budget: u64,
}

impl BoltReader {
    /// Iterates over a bucket of this file in key order.
    pub fn entries(&self, bucket: &Bucket) -> Entries<'_> {
        Entries {
            reader: self,
            start: Some(bucket.root.clone()),
            path: Vec::new(),
            last_key: None,
            budget: self.pages(),
        }
    }

    /// The entry of a bucket with the greatest key. Reads only the pages on the way to it.
    ///
    /// # Errors
    /// `Io`; `Damaged` if one of those pages is.
    pub fn last_entry(&self, bucket: &Bucket) -> Result<Option<Entry>, Error> {
        let mut entries = self.entries(bucket);
        entries.open_root()?;
        while let Some((page, _)) = entries.path.pop()
            && let Some(last) = page.count.checked_sub(1)
        {
            match page.kind {
                Kind::Branch => entries.descend(branch_child(&page, last)?)?,
                Kind::Leaf | Kind::Meta => return leaf_entry(&page, last).map(Some),
            }
        }
        // The last page is empty, but others may not be.
        self.entries(bucket).last().transpose()
    }
}

impl Entries<'_> {
    fn open_root(&mut self) -> Result<(), Error> {
        match self.start.take() {
            Some(Root::Page(id)) => self.descend(id)?,
            Some(Root::Inline(bytes, parent_page)) => {
                self.path.push((Page::inline(bytes, parent_page)?, 0))
            }
            None => {}
        }
        Ok(())
    }

    fn advance(&mut self) -> Result<Option<Entry>, Error> {
        self.open_root()?;
        while let Some((page, next)) = self.path.last_mut() {
            let at = *next;
            if at == page.count {
                self.path.pop();
                continue;
            }
            *next += 1;
            if page.kind == Kind::Branch {
                let child = branch_child(page, at)?;
                self.descend(child)?;
                continue;
            }
            let (id, entry) = (page.id, leaf_entry(page, at)?);
            if self.last_key.as_ref().is_some_and(|last| *last >= entry.key) {
                return Err(Error::damaged(id, "its keys are out of order"));
            }
            self.last_key = Some(entry.key.clone());
            return Ok(Some(entry));
        }
        Ok(None)
    }

    fn descend(&mut self, id: u64) -> Result<(), Error> {
        let (page, page_count) = self.reader.page(id)?;
        let left = self.budget.checked_sub(page_count);
        self.budget = left.ok_or_else(|| Error::damaged(id, "it is referenced twice"))?;
        self.path.push((page, 0));
        Ok(())
    }
}

impl Iterator for Entries<'_> {
    type Item = Result<Entry, Error>;

    fn next(&mut self) -> Option<Result<Entry, Error>> {
        let entry = self.advance();
        if entry.is_err() {
            self.path.clear();
        }
        entry.transpose()
    }
}

/// The offset of an element in its page.
fn element(at: usize) -> usize {
    HEADER_BYTES + at * ELEMENT_BYTES
}

fn branch_child(page: &Page, at: usize) -> Result<u64, Error> {
    let child = read_u64(&page.bytes, element(at) + 8);
    child.ok_or_else(|| Error::damaged(page.id, "an element is truncated"))
}

fn leaf_entry(page: &Page, at: usize) -> Result<Entry, Error> {
    let truncated = || Error::damaged(page.id, "an element is truncated");
    let start = element(at);
    let field = |index: usize| read_u32(&page.bytes, start + index * 4).ok_or_else(truncated);
    let flags = field(0)?;
    let size = |index| field(index).and_then(|n| usize::try_from(n).map_err(|_| truncated()));
    let (position, key_bytes, value_bytes) = (size(1)?, size(2)?, size(3)?);
    let key_start = start.checked_add(position).ok_or_else(truncated)?;
    let key_end = key_start.checked_add(key_bytes).ok_or_else(truncated)?;
    let value_end = key_end.checked_add(value_bytes).ok_or_else(truncated)?;
    if value_end > page.bytes.len() {
        return Err(truncated());
    }
    let value = page.bytes.slice(key_end..value_end);
    let content = match flags & BUCKET_FLAG {
        0 => Content::Value(value),
        _ => Content::Bucket(Bucket::decode(&value, page.id)?),
    };
    Ok(Entry { key: page.bytes.slice(key_start..key_end), content })
}
