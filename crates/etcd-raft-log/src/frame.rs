//! The format of a frame: a group of operations that is written at once, and is valid as a whole or
//! not at all.
//!
//! A frame is a header of 40 bytes, the operations, and zeros up to a multiple of eight bytes. All
//! numbers are little-endian.
//!
//! | bytes | what |
//! |------:|------|
//! | 8 | `raftlog1` |
//! | 8 | number of the segment; frames that are left in a recycled file have another one |
//! | 8 | number of the frame: one more than that of the frame before, also across segments |
//! | 8 | number of the last frame that was synced when this one was written; zero if there was none |
//! | 4 | length of the operations in bytes |
//! | 4 | CRC-32C of all of the above and of the operations |
//!
//! The first frame of a log has a random number. So a client that does not know the numbers cannot
//! store a value that recovery would take for a frame of the log.

use std::ops::Range;

use bytes::Bytes;
use etcd_disk::correct_bit;

use crate::queue::LogOperation;

const MAGIC: [u8; 8] = *b"raftlog1";
const HEADER_LEN: usize = 40;
/// The offsets of the checksum, at the end of the header.
const CHECKSUM: Range<usize> = 36..HEADER_LEN;
/// Frames start at multiples of this.
pub(crate) const ALIGNMENT: usize = 8;
/// Length of a frame with nothing but [`Change::End`].
pub(crate) const END_BYTES: usize = HEADER_LEN + ALIGNMENT;
/// The range from which the number before the first frame is drawn. It leaves more numbers than a
/// log ever needs.
const FIRST_NUMBERS: Range<u64> = 1..1 << 62;
/// Capacity that is kept between two frames.
const KEPT_CAPACITY: usize = 8 << 20;

/// The longest frame in which a flipped bit is corrected. At this length, other damage is mistaken
/// for a flipped bit in one of 2,000 cases.
const CORRECTED_BYTES_MAX: usize = 256 << 10;

const ENTRY: u8 = 1;
const TRUNCATE: u8 = 2;
const PURGE: u8 = 3;
const MARK: u8 = 4;
const END: u8 = 5;

/// The effect of an operation on the log's index.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Change {
    /// Adds or replaces an entry. `at` is the range of its bytes in the frame.
    Entry { index: u64, at: Range<usize>, checksum: u32 },
    /// Removes all entries from this index on.
    TruncateFrom(u64),
    /// Removes all entries up to and including this index.
    PurgeThrough(u64),
    /// Sets a mark.
    Mark { name: String, value: Bytes },
    /// Ends the segment.
    End,
}

/// The header of a frame without its lengths and checksum.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct FrameHeader {
    pub(crate) segment: u64,
    pub(crate) number: u64,
    /// The number of the last frame that was synced when this one was written; zero if there was
    /// none.
    pub(crate) synced: u64,
}

impl FrameHeader {
    /// A random number for the frame before the first one of a new log.
    pub(crate) fn random_number() -> u64 {
        rand::random_range(FIRST_NUMBERS)
    }

    /// Whether this frame proves that an `earlier` one, whose bytes are damaged, had been synced.
    /// `bytes` is the length of the range that starts with the damaged frame and holds this one: it
    /// bounds how many frames can lie between the two. `earlier` is `None` if its number is
    /// unknown, as no frame comes before it.
    pub(crate) fn proves_synced(&self, earlier: Option<u64>, bytes: usize) -> bool {
        let Some(earlier) = earlier else { return self.synced != 0 };
        let between = (bytes / HEADER_LEN) as u64;
        earlier <= self.synced && self.synced < self.number && self.number - earlier <= between
    }
}

/// Encodes frames, one after the other in the same buffer.
#[derive(Default)]
pub(crate) struct FrameWriter {
    bytes: Vec<u8>,
    changes: Vec<Change>,
}

impl FrameWriter {
    /// Starts an empty frame.
    pub(crate) fn clear(&mut self) {
        self.bytes.clear();
        self.bytes.shrink_to(KEPT_CAPACITY);
        self.bytes.resize(HEADER_LEN, 0);
        self.changes.clear();
    }

    pub(crate) fn add(&mut self, operation: LogOperation) {
        match operation {
            LogOperation::Append { first_index, records } => {
                for (index, record) in (first_index..).zip(records) {
                    self.add_entry(index, &record);
                }
            }
            LogOperation::TruncateFrom(index) => {
                self.add_number(TRUNCATE, index);
                self.changes.push(Change::TruncateFrom(index));
            }
            LogOperation::PurgeThrough(index) => {
                self.add_number(PURGE, index);
                self.changes.push(Change::PurgeThrough(index));
            }
            LogOperation::Mark { name, value } => self.add_mark(name, value),
        }
    }

    pub(crate) fn add_mark(&mut self, name: &str, value: Bytes) {
        self.bytes.push(MARK);
        self.add_bytes(name.as_bytes());
        self.add_bytes(&value);
        self.changes.push(Change::Mark { name: name.to_owned(), value });
    }

    pub(crate) fn add_end(&mut self) {
        self.bytes.push(END);
        self.changes.push(Change::End);
    }

    pub(crate) fn add_entry(&mut self, index: u64, record: &[u8]) {
        self.add_number(ENTRY, index);
        self.add_bytes(record);
        let at = self.bytes.len() - record.len()..self.bytes.len();
        let checksum = crc32c::crc32c(record);
        self.changes.push(Change::Entry { index, at, checksum });
    }

    fn add_number(&mut self, kind: u8, number: u64) {
        self.bytes.push(kind);
        self.bytes.extend_from_slice(&number.to_le_bytes());
    }

    fn add_bytes(&mut self, bytes: &[u8]) {
        let len = u32::try_from(bytes.len()).expect("a record takes less than 4 GiB");
        self.bytes.extend_from_slice(&len.to_le_bytes());
        self.bytes.extend_from_slice(bytes);
    }

    /// Length so far, without the padding.
    pub(crate) fn len(&self) -> usize {
        self.bytes.len()
    }

    /// Length of the frame in its segment.
    pub(crate) fn padded_len(&self) -> usize {
        self.bytes.len().next_multiple_of(ALIGNMENT)
    }

    /// Fills in the header, pads the frame and returns its bytes.
    pub(crate) fn finish(&mut self, header: FrameHeader) -> &[u8] {
        let body = u32::try_from(self.bytes.len() - HEADER_LEN).expect("a group is bounded");
        let bytes = &mut self.bytes[..HEADER_LEN];
        bytes[..8].copy_from_slice(&MAGIC);
        bytes[8..16].copy_from_slice(&header.segment.to_le_bytes());
        bytes[16..24].copy_from_slice(&header.number.to_le_bytes());
        bytes[24..32].copy_from_slice(&header.synced.to_le_bytes());
        bytes[32..CHECKSUM.start].copy_from_slice(&body.to_le_bytes());
        let checksum = checksum(&self.bytes);
        self.bytes[CHECKSUM].copy_from_slice(&checksum.to_le_bytes());
        self.bytes.resize(self.padded_len(), 0);
        &self.bytes
    }

    /// Takes the changes of all operations, in order.
    pub(crate) fn changes(&mut self) -> impl Iterator<Item = Change> + '_ {
        self.changes.drain(..)
    }
}

/// A valid frame that was read.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Frame<'a> {
    pub(crate) header: FrameHeader,
    /// The header and the operations.
    bytes: &'a [u8],
}

impl<'a> Frame<'a> {
    /// Reads the frame at the start of `bytes`; `None` if there is no valid frame of this segment.
    pub(crate) fn read(bytes: &'a [u8], segment: u64) -> Option<Frame<'a>> {
        let header = bytes.first_chunk::<HEADER_LEN>()?;
        let number = |at: usize| -> Option<u64> {
            Some(u64::from_le_bytes(*header[at..].first_chunk::<8>()?))
        };
        let u32_at = |at: usize| -> Option<u32> {
            Some(u32::from_le_bytes(*header[at..].first_chunk::<4>()?))
        };
        if header[..8] != MAGIC || number(8)? != segment {
            return None;
        }
        let len = HEADER_LEN + usize::try_from(u32_at(32)?).ok()?;
        let bytes = bytes.get(..len)?;
        let header = FrameHeader { segment, number: number(16)?, synced: number(24)? };
        (checksum(bytes) == u32_at(CHECKSUM.start)?).then_some(Frame { header, bytes })
    }

    /// Makes the frame at the start of `bytes` valid, if one flipped bit is all that is wrong with it. Returns whether
    /// it has.
    pub(crate) fn correct_one_bit(bytes: &mut [u8], segment: u64) -> bool {
        if bytes.len() < HEADER_LEN || Frame::read(bytes, segment).is_some() {
            return false;
        }
        for bit in 0..HEADER_LEN * 8 {
            bytes[bit / 8] ^= 1 << (bit % 8);
            if Frame::read(bytes, segment).is_some() {
                return true;
            }
            bytes[bit / 8] ^= 1 << (bit % 8);
        }
        let u32_at = |at: usize| u32::from_le_bytes([0, 1, 2, 3].map(|byte| bytes[at + byte]));
        let (len, stored) = (HEADER_LEN + u32_at(32) as usize, u32_at(CHECKSUM.start));
        let is_correctable = Frame::has_magic(bytes, segment) && len <= CORRECTED_BYTES_MAX;
        bytes.get_mut(..len).filter(|_| is_correctable).is_some_and(|frame| {
            let difference = checksum(frame) ^ stored;
            correct_bit(&mut frame[HEADER_LEN..], difference)
        })
    }

    /// Whether `bytes` start like a frame of this segment. It is cheaper than [`Frame::read`].
    pub(crate) fn has_magic(bytes: &[u8], segment: u64) -> bool {
        bytes.starts_with(&MAGIC) && bytes[8..].starts_with(&segment.to_le_bytes())
    }

    /// Length of the frame in its segment.
    pub(crate) fn padded_len(&self) -> usize {
        self.bytes.len().next_multiple_of(ALIGNMENT)
    }

    /// Decodes the changes of all operations, in order; `None` if this version does not know an
    /// operation.
    pub(crate) fn changes(&self) -> Option<Vec<Change>> {
        let mut decoder = Decoder { bytes: self.bytes, at: HEADER_LEN };
        let mut changes = Vec::new();
        while let Some([kind]) = decoder.array() {
            changes.push(match kind {
                ENTRY => {
                    let (index, at) = (decoder.number()?, decoder.range()?);
                    let checksum = crc32c::crc32c(&self.bytes[at.clone()]);
                    Change::Entry { index, at, checksum }
                }
                TRUNCATE => Change::TruncateFrom(decoder.number()?),
                PURGE => Change::PurgeThrough(decoder.number()?),
                MARK => {
                    let (name, value) = (decoder.range()?, decoder.range()?);
                    let name = str::from_utf8(&self.bytes[name]).ok()?.to_owned();
                    Change::Mark { name, value: Bytes::copy_from_slice(&self.bytes[value]) }
                }
                END => Change::End,
                _ => return None,
            });
        }
        (decoder.at == self.bytes.len()).then_some(changes)
    }
}

/// The CRC-32C of the header without its checksum, and of the operations.
fn checksum(frame: &[u8]) -> u32 {
    crc32c::crc32c_append(crc32c::crc32c(&frame[..CHECKSUM.start]), &frame[HEADER_LEN..])
}

/// Decodes the operations of a frame.
struct Decoder<'a> {
    bytes: &'a [u8],
    at: usize,
}

impl Decoder<'_> {
    fn array<const N: usize>(&mut self) -> Option<[u8; N]> {
        let array = *self.bytes.get(self.at..)?.first_chunk::<N>()?;
        self.at += N;
        Some(array)
    }

    fn number(&mut self) -> Option<u64> {
        self.array().map(u64::from_le_bytes)
    }

    /// Decodes a length, and returns the range of the bytes that follow it.
    fn range(&mut self) -> Option<Range<usize>> {
        let len = usize::try_from(u32::from_le_bytes(self.array()?)).ok()?;
        let range = self.at..self.at.checked_add(len)?;
        self.at = range.end;
        (range.end <= self.bytes.len()).then_some(range)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SAMPLE_HEADER: FrameHeader = FrameHeader { segment: 7, number: 30, synced: 28 };

    fn sample_frame() -> (Vec<u8>, Vec<Change>) {
        let mut writer = FrameWriter::default();
        writer.clear();
        let records = vec![Bytes::from_static(b"one"), Bytes::new()];
        writer.add(LogOperation::Append { first_index: 5, records });
        writer.add(LogOperation::TruncateFrom(6));
        writer.add(LogOperation::PurgeThrough(4));
        writer.add(LogOperation::Mark { name: "vote", value: Bytes::from_static(b"me") });
        writer.add_end();
        let bytes = writer.finish(SAMPLE_HEADER).to_vec();
        (bytes, writer.changes().collect())
    }

    #[test]
    fn reading_a_written_frame_returns_its_changes() {
        let (bytes, changes) = sample_frame();
        assert_eq!(bytes.len() % ALIGNMENT, 0);
        let followed = [&bytes[..], b"whatever follows"].concat();
        let frame = Frame::read(&followed, 7).expect("a frame");
        assert!(Frame::has_magic(&followed, 7));
        assert_eq!((frame.header, frame.padded_len()), (SAMPLE_HEADER, bytes.len()));
        assert_eq!(frame.changes().as_deref(), Some(&changes[..]));
        let Some(Change::Entry { index: 5, at, .. }) = changes.into_iter().next() else {
            panic!("the first is an entry")
        };
        assert_eq!(&bytes[at], b"one");
    }

    #[test]
    fn a_flipped_bit_and_a_truncation_are_detected() {
        let (bytes, _) = sample_frame();
        let frame = Frame::read(&bytes, 7).expect("a frame").bytes.len();
        for at in 0..frame {
            let mut flipped = bytes.clone();
            flipped[at] ^= 0x10;
            assert!(Frame::read(&flipped, 7).is_none(), "byte {at}");
            assert!(Frame::read(&bytes[..at], 7).is_none(), "truncated at {at}");
        }
    }

    #[test]
    fn a_frame_of_another_segment_is_not_read() {
        let (bytes, _) = sample_frame();
        assert!(Frame::read(&bytes, 8).is_none());
        assert!(!Frame::has_magic(&bytes, 8));
    }
}
