//! The compressed form of a revision file. It reads as the same bytes as the plain form, so offsets,
//! checksums, the manifest and the index file hold for both.
//!
//! | part | what |
//! |---|---|
//! | header | `MAGIC`, the header of the first block, the numbers of `Layout`, a CRC-32C |
//! | frames | one zstd frame for each block |
//! | trailer | the dictionary; then where each frame starts and the last one ends, in both forms |
//!
//! All numbers have four bytes and are little-endian. All blocks depend on the header and the trailer,
//! so one flipped bit there is corrected, and a trailer with more damage is used as far as it goes.
//! Readers verify each block, so neither can lead to a wrong value.

use std::borrow::Cow;
use std::cell::RefCell;
use std::fs::File;
use std::io::{self, BufWriter, ErrorKind, Write};
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::sync::OnceLock;

use bytes::Buf;
use etcd_disk::{correct_bit, is_bad_sector, read_pages};
use zstd_safe::{CCtx, CDict, DCtx};

use crate::block;

/// No plain file starts like this: its first block would have 4 GiB. Another layout needs another digit.
const MAGIC: &[u8; 8] = b"zst1\xff\xff\xff\xff";
pub(crate) const HEADER_LEN: usize = MAGIC.len() + block::HEADER_LEN + 6 * 4;
/// zstd's compression level.
const LEVEL: i32 = 1;

thread_local! {
    static DECOMPRESSOR: RefCell<DCtx<'static>> = RefCell::new(DCtx::create());
}

/// Reads a compressed file. Errors of the kind `InvalidData` mean damage.
#[derive(Debug)]
pub(crate) struct Compressed {
    pub(crate) first_header: [u8; block::HEADER_LEN],
    layout: Layout,
    is_header_corrected: bool,
    /// Loaded by the first read that finds it intact, as a start does not need it.
    trailer: OnceLock<Trailer>,
}

#[derive(Debug)]
struct Layout {
    plain_len: u32,
    trailer_offset: u32,
    trailer_len: u32,
    dictionary_len: u32,
    trailer_checksum: u32,
}

#[derive(Debug, Clone)]
struct Trailer {
    dictionary: Vec<u8>,
    /// The start of each frame, followed by the end of the last one.
    bounds: Vec<Bound>,
}

/// The offset of a block in the plain form, and that of its frame.
#[derive(Debug, Clone, Copy)]
struct Bound {
    plain: u32,
    stored: u32,
}

impl Compressed {
    /// Decodes the start of a file of `len` bytes; `None` if the file is plain.
    pub(crate) fn open(header: &[u8; HEADER_LEN], len: u64) -> io::Result<Option<Compressed>> {
        let wrong_bits = MAGIC.iter().zip(header).map(|(one, other)| (one ^ other).count_ones());
        if wrong_bits.sum::<u32>() > 1 {
            return Ok(None);
        }
        let mut header = *header;
        let (covered, stored) = header.split_at_mut(HEADER_LEN - 4);
        let difference = crc32c::crc32c(covered) ^ (&*stored).get_u32_le();
        let is_header_corrected = difference != 0;
        if is_header_corrected && !correct_bit(covered, difference) {
            return Err(invalid("its header is unreadable"));
        }
        let mut fields = &header[MAGIC.len()..];
        let mut first_header = [0; block::HEADER_LEN];
        fields.copy_to_slice(&mut first_header);
        let layout = Layout {
            plain_len: fields.get_u32_le(),
            trailer_offset: fields.get_u32_le(),
            trailer_len: fields.get_u32_le(),
            dictionary_len: fields.get_u32_le(),
            trailer_checksum: fields.get_u32_le(),
        };
        if len < u64::from(layout.trailer_offset) + u64::from(layout.trailer_len) {
            return Err(ErrorKind::UnexpectedEof.into());
        }
        Ok(Some(Compressed { first_header, layout, is_header_corrected, trailer: OnceLock::new() }))
    }

    pub(crate) fn plain_len(&self) -> u32 {
        self.layout.plain_len
    }

    /// Where the blocks are in the plain form.
    pub(crate) fn blocks(&self, file: &File) -> io::Result<Vec<Range<u32>>> {
        Ok(self.trailer(file)?.bounds.windows(2).map(|pair| pair[0].plain..pair[1].plain).collect())
    }

    /// Fills `target` with the plain form from `offset` on, where a block must start.
    pub(crate) fn read(&self, file: &File, mut target: &mut [u8], offset: u32) -> io::Result<()> {
        let Trailer { dictionary, bounds } = &*self.trailer(file)?;
        let unreadable = |at: u32| invalid(&format!("the record at byte {at} is unreadable"));
        let first = bounds.binary_search_by_key(&offset, |bound| bound.plain);
        let bounds = &bounds[first.map_err(|_| unreadable(offset))?..];
        let last = bounds.iter().position(|bound| (bound.plain - offset) as usize >= target.len());
        let last = last.ok_or(ErrorKind::UnexpectedEof)?;
        let start = bounds[0].stored;
        let mut frames = vec![0; (bounds[last].stored - start) as usize];
        file.read_exact_at(&mut frames, u64::from(start))?;
        for pair in bounds[..=last].windows(2) {
            let frame = (pair[0].stored - start) as usize..(pair[1].stored - start) as usize;
            let fill = |block: &mut [u8]| {
                decompress(&frames[frame], dictionary, block)
                    .ok_or_else(|| unreadable(pair[0].plain))
            };
            let len = (pair[1].plain - pair[0].plain) as usize;
            if len <= target.len() {
                fill(&mut target[..len])?;
                target = &mut target[len..];
            } else {
                let mut block = vec![0; len];
                fill(&mut block)?;
                target.copy_from_slice(&block[..target.len()]);
            }
        }
        Ok(())
    }

    /// Fills `block` from its frame with each bit flipped in turn, until `is_right` accepts it.
    pub(crate) fn correct_frame(
        &self,
        file: &File,
        block: &mut [u8],
        offset: u32,
        is_right: impl Fn(&[u8]) -> bool,
    ) -> bool {
        let Some(trailer) = self.trailer(file).ok().filter(|it| matches!(it, Cow::Borrowed(_)))
        else {
            return false;
        };
        let Some(pair) = trailer.bounds.windows(2).find(|pair| pair[0].plain == offset) else {
            return false;
        };
        let mut frame = vec![0; (pair[1].stored - pair[0].stored) as usize];
        file.read_exact_at(&mut frame, pair[0].stored.into()).is_ok()
            && (0..frame.len() * 8).any(|bit| {
                frame[bit / 8] ^= 1 << (bit % 8);
                let decompressed = decompress(&frame, &trailer.dictionary, block);
                frame[bit / 8] ^= 1 << (bit % 8);
                decompressed.is_some() && is_right(block)
            })
    }

    /// Fails unless the header and the trailer are intact.
    pub(crate) fn verify(&self, file: &File) -> io::Result<()> {
        match self.trailer(file)? {
            Cow::Owned(_) => Err(invalid("its table of frames is unreadable")),
            _ if self.is_header_corrected => Err(invalid("its header is unreadable")),
            _ => Ok(()),
        }
    }

    /// Reads the trailer, and caches it unless it is damaged: the next read may succeed.
    fn trailer(&self, file: &File) -> io::Result<Cow<'_, Trailer>> {
        if let Some(trailer) = self.trailer.get() {
            return Ok(Cow::Borrowed(trailer));
        }
        let Layout { plain_len, trailer_offset, trailer_len, dictionary_len, .. } = self.layout;
        let mut bytes = vec![0; trailer_len as usize];
        match file.read_exact_at(&mut bytes, trailer_offset.into()) {
            Err(error) if is_bad_sector(&error) => {
                read_pages(file, &mut bytes, trailer_offset.into());
            }
            read => read?,
        }
        let difference = crc32c::crc32c(&bytes) ^ self.layout.trailer_checksum;
        if difference != 0 {
            correct_bit(&mut bytes, difference);
        }
        let (dictionary, bounds) = bytes
            .split_at_checked(dictionary_len as usize)
            .ok_or_else(|| invalid("its table of frames is unreadable"))?;
        let decode = |mut it: &[u8]| Bound { plain: it.get_u32_le(), stored: it.get_u32_le() };
        let bounds = bounds.as_chunks::<8>().0.iter().map(|bound| decode(bound));
        let bounds = bounds.filter(|it| it.plain <= plain_len && it.stored <= trailer_offset);
        let trailer = Trailer { dictionary: dictionary.to_vec(), bounds: ascending(bounds) };
        Ok(match difference {
            0 => Cow::Borrowed(self.trailer.get_or_init(|| trailer)),
            _ => Cow::Owned(trailer),
        })
    }
}

/// Drops the bounds that are out of order.
fn ascending(bounds: impl Iterator<Item = Bound>) -> Vec<Bound> {
    let mut kept = Vec::with_capacity(bounds.size_hint().1.unwrap_or_default());
    for bound in bounds {
        let follows = |it: &Bound| it.plain < bound.plain && it.stored < bound.stored;
        match &mut kept[..] {
            [.., before, last] if !follows(last) && follows(before) => *last = bound,
            [.., last] if !follows(last) => {}
            _ => kept.push(bound),
        }
    }
    kept
}

/// Decompresses a frame; `None` unless it fills `target` exactly.
pub(crate) fn decompress(frame: &[u8], dictionary: &[u8], target: &mut [u8]) -> Option<()> {
    let len =
        DECOMPRESSOR.with_borrow_mut(|it| it.decompress_using_dict(target, frame, dictionary));
    (len == Ok(target.len())).then_some(())
}

/// Makes zstd frames with one dictionary.
pub(crate) struct Compressor {
    context: CCtx<'static>,
    dictionary: Vec<u8>,
    prepared: CDict<'static>,
    frame: Vec<u8>,
}

impl Compressor {
    /// `dictionary` is a sample of the data, and may be empty.
    pub(crate) fn new(dictionary: Vec<u8>) -> Compressor {
        let prepared = CDict::create(&dictionary, LEVEL);
        Compressor { context: CCtx::create(), dictionary, prepared, frame: Vec::new() }
    }

    pub(crate) fn compress(&mut self, bytes: &[u8]) -> &[u8] {
        self.frame.resize(self.frame.len().max(zstd_safe::compress_bound(bytes.len())), 0);
        let len = match self.dictionary.is_empty() {
            true => self.context.compress(&mut self.frame[..], bytes, LEVEL),
            false => self.context.compress_using_cdict(&mut self.frame[..], bytes, &self.prepared),
        };
        &self.frame[..len.expect("the buffer has room for any frame")]
    }
}

/// Writes a compressed file block by block.
pub(crate) struct CompressedWriter<'f> {
    file: BufWriter<&'f File>,
    compressor: Compressor,
    header: Vec<u8>,
    trailer: Vec<u8>,
    end: Bound,
    decompressed: Vec<u8>,
}

impl<'f> CompressedWriter<'f> {
    pub(crate) fn new(file: &'f File, compressor: Compressor) -> io::Result<CompressedWriter<'f>> {
        let mut file = BufWriter::with_capacity(1 << 20, file);
        file.write_all(&[0; HEADER_LEN])?;
        let (header, trailer) = (MAGIC.to_vec(), compressor.dictionary.clone());
        let end = Bound { plain: 0, stored: HEADER_LEN as u32 };
        Ok(CompressedWriter { file, compressor, header, trailer, end, decompressed: Vec::new() })
    }

    /// Adds the next block, with its header.
    pub(crate) fn add(&mut self, block: &[u8]) -> io::Result<()> {
        if self.end.plain == 0 {
            self.header.extend_from_slice(&block[..block::HEADER_LEN]);
        }
        self.push_bound();
        let dictionary = &self.trailer[..self.compressor.dictionary.len()];
        let frame = self.compressor.compress(block);
        // The frame becomes the only copy of the block.
        self.decompressed.resize(block.len(), 0);
        if decompress(frame, dictionary, &mut self.decompressed).is_none()
            || self.decompressed != block
        {
            return Err(io::Error::other("a compressed block differs from the original"));
        }
        self.end.plain += len_of(block);
        self.end.stored += len_of(frame);
        self.file.write_all(frame)
    }

    pub(crate) fn finish(mut self) -> io::Result<()> {
        self.push_bound();
        let CompressedWriter { mut file, compressor, mut header, trailer, end, .. } = self;
        file.write_all(&trailer)?;
        file.flush()?;
        let (dictionary_len, checksum) = (len_of(&compressor.dictionary), crc32c::crc32c(&trailer));
        for number in [end.plain, end.stored, len_of(&trailer), dictionary_len, checksum] {
            header.extend(number.to_le_bytes());
        }
        header.extend(crc32c::crc32c(&header).to_le_bytes());
        file.get_ref().write_all_at(&header, 0)
    }

    fn push_bound(&mut self) {
        self.trailer.extend(self.end.plain.to_le_bytes());
        self.trailer.extend(self.end.stored.to_le_bytes());
    }
}

pub(crate) fn len_of(bytes: &[u8]) -> u32 {
    u32::try_from(bytes.len()).expect("files are bounded")
}

fn invalid(reason: &str) -> io::Error {
    io::Error::new(ErrorKind::InvalidData, reason)
}
