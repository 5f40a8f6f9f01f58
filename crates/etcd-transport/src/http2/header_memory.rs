//! Estimates the memory that h2 needs for header blocks.

use http::{HeaderMap, Uri};

/// Headers up to this size are counted with their stream.
const SMALL_BYTES: usize = 8 << 10;
/// An entry of a header map, which may have twice the capacity that it needs. HPACK can encode it in one byte.
const FIELD_BYTES: usize = 160;
/// h2 keeps the bytes of a block in a growing buffer, and then decodes them.
const COPIES: usize = 3;

/// Follows the header blocks of a connection while they arrive.
#[derive(Debug, Default)]
pub(crate) struct HeaderMemory {
    arriving: usize,
    /// Set at the end of a large block.
    pub(crate) has_large_request: bool,
}

impl HeaderMemory {
    /// Counts the next bytes of a block, in which `fields` fields begin.
    pub(crate) fn add(&mut self, bytes: usize, fields: usize) {
        self.arriving += COPIES * bytes + FIELD_BYTES * fields;
    }

    pub(crate) fn end_block(&mut self) {
        self.has_large_request |= self.arriving > SMALL_BYTES;
        self.arriving = 0;
    }

    /// The memory of the block that is arriving; zero if it is small.
    pub(crate) fn large_block(&self) -> usize {
        if self.arriving > SMALL_BYTES { self.arriving } else { 0 }
    }
}

/// The memory of a request's headers; `None` if they are small.
pub(crate) fn large_headers(uri: &Uri, headers: &HeaderMap) -> Option<usize> {
    let fields =
        headers.iter().map(|(name, value)| name.as_str().len() + value.len() + FIELD_BYTES);
    let target =
        [uri.authority().map(|it| it.as_str()), uri.path_and_query().map(|it| it.as_str())];
    let bytes = fields.chain(target.into_iter().flatten().map(str::len)).sum();
    (bytes > SMALL_BYTES).then_some(bytes)
}
