//! Encodes an object.

use bytes::{BufMut as _, Bytes};
use etcd_proto::backuppb::{Header, Record, Section};
use prost::Message as _;

use crate::format::keys::Keys;
use crate::format::name::Name;
use crate::format::object::{HEADER_NONCE, MAGIC, TAG_BYTES, VERSION};
use crate::format::state::TimelineState;

/// An object is full at this stored size. The memory of all work is a small multiple of it.
pub(crate) const OBJECT_BYTES: u64 = 4 << 20;
/// A block is compressed at this size, with its records counted as they are decoded.
const BLOCK_BYTES: usize = 1 << 20;
/// Bounds the time to fill an object with data that compress very well.
const MAX_BLOCKS: usize = 64;
/// zstd's fastest regular level: the leader compresses everything that clients write.
const LEVEL: i32 = 1;

/// Collects records.
#[derive(Default)]
pub(crate) struct ObjectBuilder {
    /// The encoded records of the open block, and its values.
    open: [Vec<u8>; 2],
    open_bytes: usize,
    /// The compressed records and values of the closed blocks, with their sizes before.
    frames: [Vec<(Vec<u8>, u32)>; 2],
    stored_bytes: u64,
    pub(crate) records: u64,
    pub(crate) plain_bytes: u64,
    pub(crate) state: TimelineState,
}

/// An object that is ready to be uploaded.
#[derive(Debug, Clone)]
pub(crate) struct Sealed {
    pub(crate) name: Name,
    pub(crate) header: Header,
    pub(crate) chunks: Vec<Bytes>,
}

impl ObjectBuilder {
    pub(crate) fn push(&mut self, record: Record, value: &[u8]) {
        let [records, values] = &mut self.open;
        let (record, before) =
            (Record { value_bytes: value.len() as u32, ..record }, records.len());
        record.encode_length_delimited(records).expect("a vector grows");
        values.extend_from_slice(value);
        let bytes = records.len() - before + value.len();
        self.records += 1;
        self.plain_bytes += bytes as u64;
        self.open_bytes += bytes + size_of::<Record>();
        if self.open_bytes >= BLOCK_BYTES {
            self.close_block();
        }
    }

    pub(crate) fn is_full(&self) -> bool {
        self.stored_bytes >= OBJECT_BYTES || self.frames[0].len() >= MAX_BLOCKS
    }

    /// Sets the name, the key and the sections of `header`, and encrypts with the current key.
    pub(crate) fn seal(mut self, name: Name, header: Header, keys: &Keys) -> Sealed {
        self.close_block();
        let (key_id, salt) = (keys.current_id(), Bytes::from_owner(rand::random::<[u8; 24]>()));
        let mut header = Header { name: name.to_string(), key_id, salt, ..header };
        let cipher = keys.cipher(&header).expect("the current key is among the keys");
        let mut chunks = vec![Bytes::new()];
        for (number, (mut frame, plain_bytes)) in (0..).zip(self.frames.into_iter().flatten()) {
            cipher.seal(number, &[], &mut frame);
            let (stored_bytes, crc32c) = (frame.len() as u32, crc32c::crc32c(&frame));
            header.sections.push(Section { stored_bytes, plain_bytes, crc32c });
            chunks.push(frame.into());
        }
        let encoded = [header.encode_to_vec(), self.state.encode_to_vec()].concat();
        let mut tag = Vec::new();
        cipher.seal(HEADER_NONCE, &encoded, &mut tag);
        tag.resize(TAG_BYTES, 0);
        let checked = [&(encoded.len() as u32).to_be_bytes()[..], &encoded, &tag].concat();
        let mut start = [MAGIC, &[VERSION]].concat();
        start.put_u32(crc32c::crc32c(&checked));
        start.extend(checked);
        chunks[0] = start.into();
        Sealed { name, header, chunks }
    }

    fn close_block(&mut self) {
        if std::mem::take(&mut self.open_bytes) == 0 {
            return;
        }
        for (plain, frames) in self.open.iter_mut().zip(&mut self.frames) {
            let mut frame = vec![0; zstd_safe::compress_bound(plain.len())];
            let len = zstd_safe::compress(&mut frame[..], plain, LEVEL);
            frame.truncate(len.expect("the buffer has room for the worst case"));
            frame.shrink_to(frame.len() + TAG_BYTES);
            self.stored_bytes += frame.len() as u64;
            frames.push((frame, plain.len() as u32));
            plain.clear();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Error;
    use crate::format::object::Object;

    const KEY: &str = "AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA=";
    const OTHER_KEY: &str = "BAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA=";

    fn name() -> Name {
        Name::parse("00000000000000ab-1/000001-000000000007-changes-000001").unwrap()
    }

    fn write(keys: &str) -> Vec<u8> {
        let mut builder = ObjectBuilder::default();
        builder.push(Record { key: "secret".into(), ..Record::default() }, b"secret value");
        builder.seal(name(), Header::default(), &Keys::parse(keys).unwrap()).chunks.concat()
    }

    fn read(bytes: &[u8], keys: &str) -> Result<Vec<u8>, Error> {
        let object = Object::decode(name(), bytes.to_vec().into(), bytes.len() as u64)?;
        Ok(object.block(&object.authenticate(&Keys::parse(keys).unwrap())?, 0)?.values)
    }

    #[test]
    fn every_changed_byte_and_every_cut_is_found() {
        for keys in ["none", KEY] {
            let bytes = write(keys);
            assert_eq!(read(&bytes, keys).unwrap(), b"secret value");
            assert_eq!(bytes.windows(6).any(|it| it == b"secret"), keys == "none");
            for at in 0..bytes.len() {
                let mut changed = bytes.clone();
                changed[at] ^= 1;
                assert!(read(&changed, keys).unwrap_err().is_damage(), "byte {at}");
                assert!(read(&bytes[..at], keys).unwrap_err().is_damage(), "{at} bytes");
            }
        }
    }

    #[test]
    fn a_forged_header_with_a_right_checksum_fails_authentication() {
        let mut bytes = write(KEY);
        let end = Object::header_end(name(), &bytes).unwrap();
        bytes[end - TAG_BYTES - 1] ^= 1;
        let checksum = crc32c::crc32c(&bytes[12..end]).to_be_bytes();
        bytes[8..12].copy_from_slice(&checksum);
        assert!(read(&bytes, KEY).unwrap_err().to_string().ends_with("fails authentication"));
    }

    #[test]
    fn only_listed_keys_read() {
        for old in ["none", KEY] {
            assert!(matches!(read(&write(old), OTHER_KEY), Err(Error::WrongKey(_))));
            assert!(read(&write(old), &format!("{OTHER_KEY}\n{old}")).is_ok());
        }
    }
}
