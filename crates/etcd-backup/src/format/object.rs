//! Decodes and checks an object.

use std::ops::Range;

use bytes::{Buf as _, Bytes};
use etcd_proto::backuppb::{ChainEnd, Header, Point, Record};
use prost::Message as _;

use crate::Error;
use crate::format::block::{Block, decode_records};
use crate::format::keys::{Cipher, Keys};
use crate::format::name::Name;
use crate::format::state::TimelineState;

pub(crate) const MAGIC: &[u8] = b"etcdbak";
pub(crate) const VERSION: u8 = 1;
/// The magic, the version, and the checksum and the length of the header.
const PREAMBLE_BYTES: usize = 16;
pub(crate) const TAG_BYTES: usize = 16;
/// The nonce of the header's tag. No section has this number.
pub(crate) const HEADER_NONCE: u32 = u32::MAX;

const CUT: &str = "is cut short";
const CHANGED: &str = "was changed: its checksum is wrong";
const FORGED: &str = "was changed: it fails authentication";
pub(crate) const MALFORMED: &str = "is malformed";

/// An object with a checked header, and as much of its start as was fetched.
#[derive(Debug)]
pub(crate) struct Object {
    pub(crate) name: Name,
    pub(crate) header: Header,
    pub(crate) state: TimelineState,
    /// Where each section starts, and where the last one ends.
    offsets: Vec<usize>,
    pub(crate) bytes: Bytes,
}

impl Object {
    /// Where the header ends in an object that starts with `bytes`.
    pub(crate) fn header_end(name: Name, bytes: &[u8]) -> Result<usize, Error> {
        let mut length = bytes.get(12..PREAMBLE_BYTES).ok_or_else(|| Error::damaged(name, CUT))?;
        match bytes.strip_prefix(MAGIC) {
            Some([VERSION, ..]) => Ok(PREAMBLE_BYTES + length.get_u32() as usize + TAG_BYTES),
            Some(_) => Err(Error::damaged(name, "has an unknown format: use a newer release")),
            None => Err(Error::damaged(name, "is foreign: it is no object of a backup")),
        }
    }

    /// Decodes the header from the first `bytes` of an object of `size` bytes. That needs no key.
    pub(crate) fn decode(name: Name, bytes: Bytes, size: u64) -> Result<Object, Error> {
        let damaged = |reason| Error::damaged(name, reason);
        let end = Object::header_end(name, &bytes)?;
        let checked = bytes.get(12..end).ok_or_else(|| damaged(CUT))?;
        if crc32c::crc32c(checked) != (&bytes[8..]).get_u32() {
            return Err(damaged(CHANGED));
        }
        let encoded = &bytes[PREAMBLE_BYTES..end - TAG_BYTES];
        let header = Header::decode(encoded).map_err(|_| damaged(MALFORMED))?;
        let state = TimelineState::decode(encoded).map_err(|_| damaged(MALFORMED))?;
        if header.name != name.to_string() {
            return Err(damaged("is foreign: it was written under another name"));
        }
        let mut offsets = vec![end];
        for (number, section) in header.sections.iter().enumerate() {
            offsets.push(offsets[number] + section.stored_bytes as usize);
        }
        match size.checked_sub(offsets[header.sections.len()] as u64) {
            Some(0) => Ok(Object { name, header, state, offsets, bytes }),
            Some(_) => Err(damaged("was changed: it is too long")),
            None => Err(damaged(CUT)),
        }
    }

    /// Checks that the header was written with one of the keys, and returns the object's cipher.
    pub(crate) fn authenticate(&self, keys: &Keys) -> Result<Cipher, Error> {
        let (cipher, tag) = (keys.cipher(&self.header)?, self.offsets[0] - TAG_BYTES);
        let mut sealed = self.bytes[tag..][..TAG_BYTES].to_vec();
        let opened = cipher.open(HEADER_NONCE, &self.bytes[PREAMBLE_BYTES..tag], &mut sealed);
        opened.map(|_| cipher).ok_or_else(|| Error::damaged(self.name, FORGED))
    }

    /// Checks that this object continues a chain that ends with `previous`.
    pub(crate) fn check_follows(&self, previous: ChainEnd) -> Result<(), Error> {
        let reason = "is foreign: it does not continue the object before it";
        if self.start() == previous { Ok(()) } else { Err(Error::damaged(self.name, reason)) }
    }

    /// Checks all bytes of a whole object. That needs no key.
    pub(crate) fn check_sums(&self) -> Result<(), Error> {
        let is_whole = self.header.sections.iter().enumerate().all(|(number, section)| {
            crc32c::crc32c(self.bytes.get(self.place(number)).unwrap_or_default()) == section.crc32c
        });
        if is_whole { Ok(()) } else { Err(Error::damaged(self.name, CHANGED)) }
    }

    pub(crate) fn start(&self) -> ChainEnd {
        self.header.start.unwrap_or_default()
    }

    pub(crate) fn end(&self) -> ChainEnd {
        self.header.end.unwrap_or_default()
    }

    pub(crate) fn end_point(&self) -> Point {
        self.end().point.unwrap_or_default()
    }

    /// The chain up to this upload has all changes from before this Unix time.
    pub(crate) fn complete_micros(&self) -> i64 {
        self.end_point().time_micros.max(self.state.complete_micros)
    }

    pub(crate) fn blocks(&self) -> usize {
        self.header.sections.len() / 2
    }

    /// Where the records end, and the values begin.
    pub(crate) fn records_end(&self) -> usize {
        self.offsets[self.blocks()]
    }

    pub(crate) fn values_place(&self, block: usize) -> Range<usize> {
        self.place(self.blocks() + block)
    }

    pub(crate) fn block(&self, cipher: &Cipher, block: usize) -> Result<Block, Error> {
        let stored = self.bytes.get(self.values_place(block)).unwrap_or_default();
        let records = self.records(cipher, block, |_| true)?;
        Ok(Block { records, values: self.values(cipher, block, stored)? })
    }

    pub(crate) fn records(
        &self,
        cipher: &Cipher,
        block: usize,
        wanted: impl FnMut(&Record) -> bool,
    ) -> Result<Vec<(Record, Range<usize>)>, Error> {
        let stored = self.bytes.get(self.place(block)).unwrap_or_default();
        let value_bytes = self.header.sections[self.blocks() + block].plain_bytes as usize;
        decode_records(self.section(cipher, block, stored)?.into(), value_bytes, wanted)
            .ok_or_else(|| Error::damaged(self.name, MALFORMED))
    }

    /// Decodes the bytes at [`Object::values_place`].
    pub(crate) fn values(
        &self,
        cipher: &Cipher,
        block: usize,
        stored: &[u8],
    ) -> Result<Vec<u8>, Error> {
        self.section(cipher, self.blocks() + block, stored)
    }

    fn place(&self, section: usize) -> Range<usize> {
        self.offsets[section]..self.offsets[section + 1]
    }

    fn section(&self, cipher: &Cipher, number: usize, stored: &[u8]) -> Result<Vec<u8>, Error> {
        let (section, damaged) = (self.header.sections[number], |it| Error::damaged(self.name, it));
        if crc32c::crc32c(stored) != section.crc32c {
            return Err(damaged(CHANGED));
        }
        let mut stored = stored.to_vec();
        let frame = cipher.open(number as u32, &[], &mut stored).ok_or_else(|| damaged(FORGED))?;
        let mut plain = vec![0; section.plain_bytes as usize];
        match zstd_safe::decompress(&mut plain[..], frame) {
            Ok(len) if len == plain.len() => Ok(plain),
            _ => Err(damaged(MALFORMED)),
        }
    }
}
