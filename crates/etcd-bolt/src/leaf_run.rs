//! Builds consecutive leaves of a bucket. They can be measured from the lengths of their values alone.

use crate::Error;
use crate::node::{Node, leaf_takes};
use crate::page::{ELEMENT_BYTES, HEADER_BYTES, Kind, PAGE_SIZE};

/// The leaf pages of consecutive pairs, for [`BoltWriter::leaves`](crate::BoltWriter::leaves).
#[derive(Debug)]
pub struct LeafRun {
    pub(crate) layout: RunLayout,
    /// All leaves but the last, with 0 as their page number.
    pages: Vec<u8>,
    last: Node,
}

/// The leaves that a [`LeafRun`] of the same pairs has. It needs only the lengths of the values.
#[derive(Debug, Default)]
pub struct RunLayout {
    pub(crate) leaves: Vec<Leaf>,
    pub(crate) last_key: Vec<u8>,
    bytes: usize,
}

#[derive(Debug)]
pub(crate) struct Leaf {
    pub(crate) first_key: Vec<u8>,
    pairs: usize,
    /// Without padding.
    bytes: usize,
}

impl LeafRun {
    /// Allocates this many bytes for pages.
    pub fn with_capacity(bytes: usize) -> LeafRun {
        let (pages, last) = (Vec::with_capacity(bytes), Node::new(Kind::Leaf));
        LeafRun { layout: RunLayout::default(), pages, last }
    }

    /// Appends a pair.
    ///
    /// # Errors
    /// `Unordered` for a key that is empty or not greater than the last, `TooLarge` for 2 GiB and more.
    pub fn pair(&mut self, key: &[u8], value: &[u8]) -> Result<(), Error> {
        let leaves = self.layout.leaves.len();
        self.layout.pair(key, value.len())?;
        if self.layout.leaves.len() > leaves {
            self.encode_last()?;
        }
        self.last.push(0, key, value)
    }

    /// The leaves so far.
    pub fn layout(&self) -> &RunLayout {
        &self.layout
    }

    /// Returns the pages, numbered from `first` on.
    pub(crate) fn finish(&mut self, first: u64) -> Result<&[u8], Error> {
        self.encode_last()?;
        // The sink may block for long, so the buffer of the last leaf is freed first.
        self.last = Node::new(Kind::Leaf);
        let mut page = 0;
        for leaf in &self.layout.leaves {
            // A header starts with the number of its page.
            let id = (first + page as u64).to_le_bytes();
            self.pages[page * PAGE_SIZE..][..id.len()].copy_from_slice(&id);
            page += leaf.pages();
        }
        Ok(&self.pages)
    }

    fn encode_last(&mut self) -> Result<(), Error> {
        if self.last.len() > 0 {
            self.last.encode(0, &mut self.pages)?;
            self.pages.resize(self.pages.len().next_multiple_of(PAGE_SIZE), 0);
            self.last.clear();
        }
        Ok(())
    }
}

impl RunLayout {
    /// Appends a pair whose value has this many bytes.
    ///
    /// # Errors
    /// As [`LeafRun::pair`].
    pub fn pair(&mut self, key: &[u8], value_bytes: usize) -> Result<(), Error> {
        if key <= self.last_key.as_slice() {
            return Err(Error::Unordered);
        }
        let bytes = key.len().saturating_add(value_bytes);
        if bytes > i32::MAX as usize {
            return Err(Error::TooLarge { bytes });
        }
        key.clone_into(&mut self.last_key);
        let added = ELEMENT_BYTES + bytes;
        if self.starts_leaf(key, value_bytes) {
            self.bytes = self.byte_size() + HEADER_BYTES;
            self.leaves.push(Leaf { first_key: key.to_vec(), pairs: 0, bytes: HEADER_BYTES });
        }
        let leaf = self.leaves.last_mut().expect("one was added");
        leaf.pairs += 1;
        leaf.bytes += added;
        self.bytes += added;
        Ok(())
    }

    /// Whether such a pair would begin a new leaf. A run that ends there wastes no space.
    pub fn starts_leaf(&self, key: &[u8], value_bytes: usize) -> bool {
        !self.leaves.last().is_some_and(|leaf| leaf.takes(ELEMENT_BYTES + key.len() + value_bytes))
    }

    /// The size of the pages.
    pub fn byte_size(&self) -> usize {
        self.bytes.next_multiple_of(PAGE_SIZE)
    }
}

impl Leaf {
    pub(crate) fn pages(&self) -> usize {
        self.bytes.div_ceil(PAGE_SIZE)
    }

    fn takes(&self, bytes: usize) -> bool {
        leaf_takes(self.pairs, self.bytes, bytes)
    }
}
