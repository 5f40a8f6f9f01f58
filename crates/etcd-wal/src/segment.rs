//! Reads and checks the records of one segment file.

use std::fs::File;
use std::os::unix::fs::FileExt as _;
use std::path::PathBuf;

use bytes::Bytes;
use etcd_proto::raftpb::Entry;
use prost::Message as _;
use rustix::fs::{FlockOperation, fcntl_lock};
use rustix::io::Errno;

use crate::Error;
use crate::file_name::NumberedFile;
use crate::record::{LENGTH_BYTES, Length, Record, kind};

/// The size of the read buffer. It grows for a larger record, but never beyond the file's size.
const CHUNK_BYTES: u64 = 256 << 10;
/// A disk writes entire sectors, so a torn write leaves some sectors zero.
const SECTOR_BYTES: usize = 512;

/// A file that is open and locked, so that no etcd writes to it meanwhile.
#[derive(Debug)]
pub(crate) struct Segment {
    pub(crate) sequence: u64,
    pub(crate) path: PathBuf,
    file: File,
    size: u64,
}

/// Where the records of a segment end.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub(crate) struct End {
    /// CRC-32C over the data of all records, those of the segments before included.
    pub(crate) crc: u32,
    pub(crate) offset: u64,
    /// Whether an incomplete record follows.
    pub(crate) torn: bool,
}

impl Segment {
    /// Opens a file without a lock.
    pub(crate) fn inspect(file: NumberedFile) -> Result<Segment, Error> {
        let NumberedFile { first: sequence, path, .. } = file;
        let file = File::open(&path).map_err(Error::io(&path))?;
        let size = file.metadata().map_err(Error::io(&path))?.len();
        Ok(Segment { sequence, path, file, size })
    }

    /// Opens and locks a file.
    pub(crate) fn open(file: NumberedFile) -> Result<Segment, Error> {
        let Segment { sequence, path, file, .. } = Segment::inspect(file)?;
        // Etcd holds an exclusive lock of this kind as long as it may write.
        match fcntl_lock(&file, FlockOperation::NonBlockingLockShared) {
            Err(Errno::AGAIN | Errno::ACCESS) => return Err(Error::InUse { file: path }),
            locked => locked.map_err(|errno| Error::io(&path)(errno.into()))?,
        }
        let size = file.metadata().map_err(Error::io(&path))?.len();
        Ok(Segment { sequence, path, file, size })
    }

    /// Checks the records in order, and passes each to `visit` with the offset of its frame. `crc`
    /// is the running checksum at the end of the previous segment. An incomplete record is a torn
    /// tail in the last segment, and corruption in any other.
    pub(crate) fn scan(
        &self,
        crc: u32,
        is_last: bool,
        mut visit: impl FnMut(u64, Record<'_>) -> Result<(), Error>,
    ) -> Result<End, Error> {
        let mut window = Window::new(self);
        let mut end = End { crc, offset: 0, torn: false };
        loop {
            let (may_be_torn, reason) = match window.frame(end.offset)? {
                Frame::None => return Ok(end),
                Frame::Truncated => (true, "the file ends within a record"),
                Frame::Complete { record, padded } => match check(record, end.crc) {
                    Ok(record) => {
                        end.crc = record.crc;
                        if record.kind != kind::CHECKSUM {
                            visit(end.offset, record)?;
                        }
                        end.offset += (LENGTH_BYTES + padded.len()) as u64;
                        continue;
                    }
                    Err(reason) => (has_empty_sector(end.offset, padded), reason),
                },
            };
            return match may_be_torn && is_last {
                true => Ok(End { torn: true, ..end }),
                false => Err(Error::damaged(&self.path, end.offset, reason)),
            };
        }
    }

    fn read(&self, bytes: &mut [u8], offset: u64) -> Result<(), Error> {
        self.file.read_exact_at(bytes, offset).map_err(Error::io(&self.path))
    }
}

/// Decodes a record, and checks that it continues the running checksum.
fn check(bytes: &[u8], crc: u32) -> Result<Record<'_>, &'static str> {
    let record = Record::decode(bytes).ok_or("not a record")?;
    let is_valid = match record.kind == kind::CHECKSUM {
        // The checksum is zero at the start of the scan: earlier segments may have been purged.
        true => crc == 0 || crc == record.crc,
        false => crc32c::crc32c_append(crc, record.data) == record.crc,
    };
    is_valid.then_some(record).ok_or("wrong checksum")
}

/// Whether the record of the frame at `offset` is all zeros within some sector.
fn has_empty_sector(offset: u64, bytes: &[u8]) -> bool {
    let start = (offset + LENGTH_BYTES as u64) % SECTOR_BYTES as u64;
    let (first, others) = bytes.split_at(bytes.len().min(SECTOR_BYTES - start as usize));
    let mut parts = std::iter::once(first).chain(others.chunks(SECTOR_BYTES));
    parts.any(|part| !part.is_empty() && part.iter().all(|byte| *byte == 0))
}

/// The result of reading a frame.
enum Frame<'b> {
    Complete {
        record: &'b [u8],
        padded: &'b [u8],
    },
    /// The file or its contents end here.
    None,
    /// The file ends before the frame does.
    Truncated,
}

/// The part of a file that is in memory.
pub(crate) struct Window<'s> {
    segment: &'s Segment,
    /// Where in the file it begins.
    offset: u64,
    bytes: Vec<u8>,
}

impl<'s> Window<'s> {
    pub(crate) fn new(segment: &'s Segment) -> Window<'s> {
        Window { segment, offset: 0, bytes: Vec::new() }
    }

    pub(crate) fn is_of(&self, segment: &Segment) -> bool {
        std::ptr::eq(self.segment, segment)
    }

    /// Reads the entry at an offset that [`Segment::scan`] has checked. Sequential reads are fast.
    pub(crate) fn entry(&mut self, offset: u64) -> Result<Entry, Error> {
        let path = &self.segment.path;
        let changed = || Error::damaged(path, offset, "it changed after it was checked");
        let Frame::Complete { record, .. } = self.frame(offset)? else { return Err(changed()) };
        let record = Record::decode(record).ok_or_else(changed)?;
        Entry::decode(Bytes::copy_from_slice(record.data)).map_err(|_| changed())
    }

    fn frame(&mut self, offset: u64) -> Result<Frame<'_>, Error> {
        let left = self.segment.size - offset;
        let field = self.read(offset, left.min(LENGTH_BYTES as u64))?;
        let length = match field.first_chunk() {
            Some(field) => Length::decode(*field),
            None if field.is_empty() => None,
            None => return Ok(Frame::Truncated),
        };
        let Some(length) = length else { return Ok(Frame::None) };
        let frame_bytes = LENGTH_BYTES as u64 + length.record + length.padding;
        if frame_bytes > left {
            return Ok(Frame::Truncated);
        }
        let padded = &self.read(offset, frame_bytes)?[LENGTH_BYTES..];
        Ok(Frame::Complete { record: &padded[..length.record as usize], padded })
    }

    /// Reads a range, which must be within the file.
    fn read(&mut self, offset: u64, length: u64) -> Result<&[u8], Error> {
        if offset < self.offset || offset + length > self.offset + self.bytes.len() as u64 {
            let chunk = length.max(CHUNK_BYTES).min(self.segment.size - offset);
            self.bytes.resize(chunk as usize, 0);
            self.segment.read(&mut self.bytes, offset)?;
            self.offset = offset;
        }
        let start = (offset - self.offset) as usize;
        Ok(&self.bytes[start..start + length as usize])
    }
}

impl std::fmt::Debug for Window<'_> {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let mut window = formatter.debug_struct("Window");
        window.field("path", &self.segment.path).field("offset", &self.offset);
        window.field("bytes", &self.bytes.len()).finish()
    }
}
