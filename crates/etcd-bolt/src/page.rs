//! The binary layout of page headers and elements.

/// The page size of written files. Files from other machines may have other page sizes.
pub const PAGE_SIZE: usize = 4096;

/// Bytes of the header in front of every page's contents.
pub(crate) const HEADER_BYTES: usize = 16;
/// Bytes of an element, of either kind.
pub(crate) const ELEMENT_BYTES: usize = 16;
/// The size of a bucket's value in its parent tree, without an inline page.
pub(crate) const BUCKET_BYTES: usize = 16;
/// The element is a bucket, not a pair.
pub(crate) const BUCKET_FLAG: u32 = 1;

const BRANCH_FLAG: u16 = 1;
const LEAF_FLAG: u16 = 2;
const META_FLAG: u16 = 4;

/// What a page holds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    /// Child pages, each with its first key.
    Branch,
    /// Keys and their values.
    Leaf,
    /// The root page and the size of the file.
    Meta,
}

impl Kind {
    fn flag(self) -> u16 {
        match self {
            Kind::Branch => BRANCH_FLAG,
            Kind::Leaf => LEAF_FLAG,
            Kind::Meta => META_FLAG,
        }
    }
}

/// The beginning of every page.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Header {
    /// The page's number, 0 for an inline one.
    pub(crate) id: u64,
    /// `None` for a kind that holds no part of a tree.
    pub(crate) kind: Option<Kind>,
    pub(crate) count: u16,
    /// The number of overflow pages that follow this one.
    pub(crate) overflow: u32,
}

impl Header {
    pub(crate) fn new(id: u64, kind: Kind, count: u16, overflow: u32) -> Header {
        Header { id, kind: Some(kind), count, overflow }
    }

    pub(crate) fn encode(self, into: &mut Vec<u8>) {
        into.extend_from_slice(&self.id.to_le_bytes());
        into.extend_from_slice(&self.kind.map_or(0, Kind::flag).to_le_bytes());
        into.extend_from_slice(&self.count.to_le_bytes());
        into.extend_from_slice(&self.overflow.to_le_bytes());
    }

    /// Decodes a header; `None` if `bytes` is too short.
    pub(crate) fn decode(bytes: &[u8]) -> Option<Header> {
        let kinds = [Kind::Branch, Kind::Leaf, Kind::Meta];
        let flag = u16::from_le_bytes(array(bytes, 8)?);
        Some(Header {
            id: u64::from_le_bytes(array(bytes, 0)?),
            kind: kinds.into_iter().find(|kind| kind.flag() == flag),
            count: u16::from_le_bytes(array(bytes, 10)?),
            overflow: u32::from_le_bytes(array(bytes, 12)?),
        })
    }
}

/// The `N` bytes at offset `at`; `None` if they are out of bounds.
pub(crate) fn array<const N: usize>(bytes: &[u8], at: usize) -> Option<[u8; N]> {
    bytes.get(at..)?.first_chunk().copied()
}

pub(crate) fn read_u32(bytes: &[u8], at: usize) -> Option<u32> {
    array(bytes, at).map(u32::from_le_bytes)
}

pub(crate) fn read_u64(bytes: &[u8], at: usize) -> Option<u64> {
    array(bytes, at).map(u64::from_le_bytes)
}
