//! The key of a row in a revision file.

use std::cmp::Ordering;

/// A short key that is stored inline, without an allocation. Keys compare as their bytes do.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct RowKey {
    /// The key, padded with zeros. If two padded keys are equal, `len` decides: the shorter is
    /// less.
    bytes: [u8; RowKey::BYTES_MAX],
    len: u8,
}

impl RowKey {
    /// The maximum length of a key.
    pub const BYTES_MAX: usize = 23;

    /// Returns `None` if `key` is too long.
    #[inline]
    pub fn new(key: &[u8]) -> Option<RowKey> {
        let mut bytes = [0; RowKey::BYTES_MAX];
        bytes.get_mut(..key.len())?.copy_from_slice(key);
        Some(RowKey { bytes, len: u8::try_from(key.len()).ok()? })
    }

    pub(crate) fn as_bytes(&self) -> &[u8] {
        &self.bytes[..usize::from(self.len)]
    }
}

/// Compares keys as bytes. Most differ in the first eight, their revision, which are compared as
/// one integer to avoid `memcmp`.
#[inline]
pub(crate) fn compare_keys(one: &[u8], other: &[u8]) -> Ordering {
    let revision = |key: &[u8]| key.first_chunk().copied().map(u64::from_be_bytes);
    match (revision(one), revision(other)) {
        (Some(one), Some(other)) if one != other => one.cmp(&other),
        _ => one.cmp(other),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn short_and_long_keys_compare_as_their_bytes_do() {
        let keys = ["", "1", "00000009", "00000010", "00000010_0", "00000010_1"].map(str::as_bytes);
        for (one, other) in keys.into_iter().flat_map(|one| keys.map(|other| (one, other))) {
            assert_eq!(compare_keys(one, other), one.cmp(other), "{one:?} and {other:?}");
        }
    }

    #[test]
    fn keys_sort_as_their_bytes_do() {
        let keys: [&[u8]; 7] = [b"", b"\0", b"\0\0", b"\0\x01", b"a", b"a\0", b"b"];
        let sorted = keys.map(|key| RowKey::new(key).expect("short enough"));
        assert!(sorted.is_sorted());
        assert_eq!(sorted.map(|key| key.as_bytes().to_vec()), keys.map(<[u8]>::to_vec));
        assert_eq!(RowKey::new(&[1; RowKey::BYTES_MAX + 1]), None);
    }
}
