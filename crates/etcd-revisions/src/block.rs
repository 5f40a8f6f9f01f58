//! The format of a block: a run of rows that is read and verified together.
//!
//! | bytes | what |
//! |------:|------|
//! | 4 | CRC-32C of the file's number, the block's offset, and all of the below |
//! | 4 | length of the rows in bytes |
//! | 4 | number of rows |
//!
//! A row is the length of its key (1 byte), the length of its value (4 bytes), the key and the
//! value. All numbers are little-endian.

use etcd_disk::correct_bit;

use crate::row_key::{RowKey, compare_keys};

/// The target size of a block: a block is finished once it reaches this size. A lookup reads a
/// whole block.
pub(crate) const BLOCK_BYTES: usize = 4 << 10;
/// Length of a block's header.
pub(crate) const HEADER_LEN: usize = 12;
/// Length of a row's header.
pub(crate) const ROW_HEADER_LEN: usize = 5;

/// An entry of a file's block index.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct BlockHandle {
    pub(crate) first_key: RowKey,
    pub(crate) offset: u32,
    /// The number of the block's first row, counted from the start of the file.
    pub(crate) first_row: u32,
}

/// Appends an encoded row.
#[inline]
pub fn push_row(rows: &mut Vec<u8>, key: &[u8], value: &[u8]) {
    let value_len = u32::try_from(value.len()).expect("a value takes less than 4 GiB");
    rows.push(u8::try_from(key.len()).expect("the caller has checked the key's length"));
    rows.extend_from_slice(&value_len.to_le_bytes());
    rows.extend_from_slice(key);
    rows.extend_from_slice(value);
}

/// The number of encoded rows.
#[inline]
pub fn count_rows(rows: &[u8]) -> usize {
    Rows::new(rows).count()
}

/// A decoded row, borrowed from its block.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Row<'b> {
    pub(crate) key: &'b [u8],
    pub(crate) value: &'b [u8],
}

impl Row<'_> {
    pub(crate) fn encoded_len(&self) -> usize {
        ROW_HEADER_LEN + self.key.len() + self.value.len()
    }
}

/// Decodes consecutive rows. Stops at the first incomplete row.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Rows<'b> {
    bytes: &'b [u8],
}

impl<'b> Rows<'b> {
    pub(crate) fn new(bytes: &'b [u8]) -> Rows<'b> {
        Rows { bytes }
    }

    /// The key of the first row. Its value may be cut off.
    pub(crate) fn first_key(bytes: &'b [u8]) -> Option<&'b [u8]> {
        let ([key_len, ..], rest) = bytes.split_first_chunk::<ROW_HEADER_LEN>()?;
        rest.get(..usize::from(*key_len))
    }

    /// The bytes that are not decoded yet.
    pub(crate) fn remaining(self) -> &'b [u8] {
        self.bytes
    }
}

impl<'b> Iterator for Rows<'b> {
    type Item = Row<'b>;

    #[inline]
    fn next(&mut self) -> Option<Row<'b>> {
        let ([key_len, value_len @ ..], rest) = self.bytes.split_first_chunk::<ROW_HEADER_LEN>()?;
        let (key, rest) = rest.split_at_checked(usize::from(*key_len))?;
        let value_len = usize::try_from(u32::from_le_bytes(*value_len)).ok()?;
        let (value, rest) = rest.split_at_checked(value_len)?;
        self.bytes = rest;
        Some(Row { key, value })
    }
}

/// The row with this key, and its index among `rows`.
pub(crate) fn find_row<'r>(rows: &'r [u8], key: &[u8]) -> Option<(Row<'r>, u32)> {
    let row = Rows::new(rows).zip(0..).find(|(row, _)| compare_keys(row.key, key).is_ge())?;
    (row.0.key == key).then_some(row)
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct BlockHeader {
    checksum: u32,
    /// Length of the rows in bytes.
    pub(crate) len: u32,
    /// Number of rows.
    pub(crate) rows: u32,
}

impl BlockHeader {
    pub(crate) fn decode(bytes: &[u8; HEADER_LEN]) -> BlockHeader {
        let [checksum, len, rows] =
            [0, 4, 8].map(|at| [bytes[at], bytes[at + 1], bytes[at + 2], bytes[at + 3]]);
        let [checksum, len, rows] = [checksum, len, rows].map(u32::from_le_bytes);
        BlockHeader { checksum, len, rows }
    }
}

/// Fills in the header of the block that takes `bytes` from `start` to their end.
pub(crate) fn write_header(bytes: &mut [u8], start: usize, rows: u32, file: u64, offset: u32) {
    let block = &mut bytes[start..];
    let len = u32::try_from(block.len() - HEADER_LEN).expect("a block takes less than 4 GiB");
    block[4..8].copy_from_slice(&len.to_le_bytes());
    block[8..HEADER_LEN].copy_from_slice(&rows.to_le_bytes());
    let checksum = checksum(block, file, offset);
    block[..4].copy_from_slice(&checksum.to_le_bytes());
}

/// The rows of a block; `None` if it is not the block that was written at this offset of this file.
pub(crate) fn verify(block: &[u8], file: u64, offset: u32) -> Option<&[u8]> {
    let (header, rows) = block.split_first_chunk::<HEADER_LEN>()?;
    let header = BlockHeader::decode(header);
    let is_complete = usize::try_from(header.len).is_ok_and(|len| len == rows.len());
    (is_complete && checksum(block, file, offset) == header.checksum).then_some(rows)
}

/// Flips the one bit that makes the checksum right, if there is one. Two flipped bits are never
/// mistaken for one. For other damage, the chance of that mistake is the block's length in bits
/// divided by 2³².
pub(crate) fn correct_one_bit(block: &mut [u8], file: u64, offset: u32) {
    let Some(header) = block.first_chunk() else {
        return;
    };
    let stored = BlockHeader::decode(header).checksum;
    let computed = checksum(block, file, offset);
    if correct_bit(&mut block[4..], computed ^ stored) {
        let checksum = checksum(block, file, offset);
        block[..4].copy_from_slice(&checksum.to_le_bytes());
    }
}

/// Covers the block's location too, so that a block that was read from elsewhere does not match.
fn checksum(block: &[u8], file: u64, offset: u32) -> u32 {
    let location =
        crc32c::crc32c_append(crc32c::crc32c(&file.to_le_bytes()), &offset.to_le_bytes());
    crc32c::crc32c_append(location, &block[4..])
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sample_block() -> Vec<u8> {
        let mut bytes = vec![0; 5 + HEADER_LEN];
        push_row(&mut bytes, b"a", b"one");
        push_row(&mut bytes, b"b", b"");
        write_header(&mut bytes, 5, 2, 7, 5);
        bytes.split_off(5)
    }

    #[test]
    fn one_flipped_bit_is_corrected_and_two_are_not() {
        let mut intact = vec![0; HEADER_LEN];
        push_row(&mut intact, b"key", b"value");
        write_header(&mut intact, 0, 1, 7, 9);
        for (one, other) in
            (0..intact.len() * 8).flat_map(|one| (0..=one).map(move |other| (one, other)))
        {
            let mut block = intact.clone();
            block[one / 8] ^= 1 << (one % 8);
            block[other / 8] ^= u8::from(one != other) << (other % 8);
            let expected = if one == other { intact.clone() } else { block.clone() };
            correct_one_bit(&mut block, 7, 9);
            assert_eq!(block, expected, "bits {one} and {other}");
        }
    }

    #[test]
    fn decoding_a_written_block_returns_its_rows() {
        let block = sample_block();
        let rows: Vec<_> = Rows::new(verify(&block, 7, 5).expect("a valid block")).collect();
        assert_eq!(rows, [Row { key: b"a", value: b"one" }, Row { key: b"b", value: b"" }]);
        assert_eq!(rows.iter().map(Row::encoded_len).sum::<usize>() + HEADER_LEN, block.len());
        let header = BlockHeader::decode(block.first_chunk().expect("a header"));
        assert_eq!((header.len as usize + HEADER_LEN, header.rows), (block.len(), 2));
    }

    #[test]
    fn a_flipped_bit_a_truncation_and_another_location_are_detected() {
        let block = sample_block();
        for at in 0..block.len() {
            let mut flipped = block.clone();
            flipped[at] ^= 0x10;
            assert_eq!(verify(&flipped, 7, 5), None, "byte {at}");
            assert_eq!(verify(&block[..at], 7, 5), None, "truncated at {at}");
        }
        assert_eq!(verify(&block, 8, 5), None);
        assert_eq!(verify(&block, 7, 6), None);
    }
}
