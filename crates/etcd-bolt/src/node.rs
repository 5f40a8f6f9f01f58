//! Builds a branch or leaf page in memory.

use crate::Error;
use crate::page::{BUCKET_BYTES, ELEMENT_BYTES, HEADER_BYTES, Header, Kind, PAGE_SIZE};

/// The maximum size of a page that is stored inline, in its bucket's value.
const INLINE_BYTES: usize = PAGE_SIZE / 4;

/// A leaf gets overflow pages until it has this many pairs; bbolt does not split such a leaf
/// either. The pairs share the padding of one page.
const LEAF_PAIRS_MIN: usize = 4;
/// A leaf of this size gets no more overflow pages, since its padding hardly counts.
const LARGE_LEAF_BYTES: usize = 16 * PAGE_SIZE;

/// Whether a leaf with these pairs and bytes takes one more pair, which needs `added` bytes with its element.
pub(crate) fn leaf_takes(pairs: usize, bytes: usize, added: usize) -> bool {
    bytes.saturating_add(added) <= bytes.next_multiple_of(PAGE_SIZE)
        || (pairs < LEAF_PAIRS_MIN && bytes < LARGE_LEAF_BYTES)
}

/// The elements of one page in key order, with their keys and values concatenated.
#[derive(Debug)]
pub(crate) struct Node {
    kind: Kind,
    elements: Vec<Element>,
    data: Vec<u8>,
}

#[derive(Debug, Clone, Copy)]
struct Element {
    key_bytes: u32,
    value_bytes: u32,
    /// A leaf's flags, or the page that a branch leads to.
    extra: u64,
}

impl Node {
    pub(crate) fn new(kind: Kind) -> Node {
        Node { kind, elements: Vec::new(), data: Vec::new() }
    }

    pub(crate) fn len(&self) -> usize {
        self.elements.len()
    }

    /// The page's size, without the padding.
    pub(crate) fn byte_size(&self) -> usize {
        HEADER_BYTES + self.elements.len() * ELEMENT_BYTES + self.data.len()
    }

    /// Whether the page has space left for a key and a value of these sizes.
    pub(crate) fn fits(&self, key: usize, value: usize) -> bool {
        let added = key.saturating_add(value).saturating_add(ELEMENT_BYTES);
        self.byte_size().saturating_add(added) <= PAGE_SIZE
    }

    /// Whether a bucket with only this leaf is small enough to be stored inline.
    pub(crate) fn is_inline(&self) -> bool {
        self.byte_size() <= INLINE_BYTES
    }

    /// Appends an element; a branch has no values.
    pub(crate) fn push(&mut self, extra: u64, key: &[u8], value: &[u8]) -> Result<(), Error> {
        let bytes = key.len().saturating_add(value.len());
        // Offsets within a page have 32 bits, and must also cover the preceding elements.
        let (Ok(key_bytes), Ok(value_bytes), true) =
            (u32::try_from(key.len()), u32::try_from(value.len()), bytes <= i32::MAX as usize)
        else {
            return Err(Error::TooLarge { bytes });
        };
        self.elements.push(Element { key_bytes, value_bytes, extra });
        self.data.extend_from_slice(key);
        self.data.extend_from_slice(value);
        Ok(())
    }

    /// Removes the last element of a branch, and returns its key and its child page.
    pub(crate) fn pop(&mut self) -> Option<(Vec<u8>, u64)> {
        let last = self.elements.pop()?;
        let start = self.data.len() - last.key_bytes as usize;
        Some((self.data.split_off(start), last.extra))
    }

    pub(crate) fn first_key(&self) -> &[u8] {
        let bytes = self.elements.first().map_or(0, |first| first.key_bytes as usize);
        &self.data[..bytes]
    }

    pub(crate) fn clear(&mut self) {
        self.elements.clear();
        self.data.clear();
    }

    /// The number of overflow pages.
    pub(crate) fn overflow(&self) -> Result<u32, Error> {
        let bytes = self.byte_size();
        let pages = bytes.div_ceil(PAGE_SIZE);
        u32::try_from(pages - 1).map_err(|_| Error::TooLarge { bytes })
    }

    /// Appends the page with the number `id`, unpadded.
    pub(crate) fn encode(&self, id: u64, into: &mut Vec<u8>) -> Result<(), Error> {
        let overflow = self.overflow()?;
        let bytes = self.byte_size();
        let too_large = |_| Error::TooLarge { bytes };
        let count = u16::try_from(self.elements.len()).map_err(too_large)?;
        Header::new(id, self.kind, count, overflow).encode(into);
        // Each position is relative to its element.
        let mut position = self.elements.len() * ELEMENT_BYTES;
        for element in &self.elements {
            let from_here = u32::try_from(position).map_err(too_large)?;
            match self.kind {
                Kind::Branch => {
                    into.extend_from_slice(&from_here.to_le_bytes());
                    into.extend_from_slice(&element.key_bytes.to_le_bytes());
                    into.extend_from_slice(&element.extra.to_le_bytes());
                }
                Kind::Leaf | Kind::Meta => {
                    let flags = u32::try_from(element.extra).map_err(too_large)?;
                    for number in [flags, from_here, element.key_bytes, element.value_bytes] {
                        into.extend_from_slice(&number.to_le_bytes());
                    }
                }
            }
            position += (element.key_bytes + element.value_bytes) as usize;
            position -= ELEMENT_BYTES;
        }
        into.extend_from_slice(&self.data);
        Ok(())
    }
}

/// Encodes the value of a bucket in its parent tree: its root page and its sequence.
pub(crate) fn bucket_value(root: u64) -> Vec<u8> {
    let mut value = Vec::with_capacity(BUCKET_BYTES + INLINE_BYTES);
    value.extend_from_slice(&root.to_le_bytes());
    let sequence = 0_u64;
    value.extend_from_slice(&sequence.to_le_bytes());
    value
}
