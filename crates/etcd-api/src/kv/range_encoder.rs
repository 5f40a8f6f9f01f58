//! Encodes the response to a range from key-values that are stored in their encoded form.

use std::mem::take;
use std::sync::Arc;

use bytes::{BufMut, Bytes, BytesMut};
use etcd_mvcc::{Fields, KeyValues, RangeResult, field_bytes, put_field_header};
use etcd_proto::etcdserverpb::RangeResponse;
use etcd_proto::mvccpb::KeyValue;
use prost::{DecodeError, Message as _};

use crate::Error;
use crate::call::response_header::Header;
use crate::call::scope::Scope;

/// The maximum number of bytes of a frame, unless a single key-value is longer.
const FRAME_BYTES: usize = 64 << 10;
/// A stored chunk of this length is a frame of its own, so that it is not copied.
const UNCOPIED_BYTES: usize = 16 << 10;
/// The maximum number of bytes of a field's key and length.
const FIELD_PREFIX_BYTES: usize = 11;

/// A `RangeResponse` with encoded key-values.
#[derive(Debug, Default)]
pub(crate) struct EncodedRangeResponse {
    pub(crate) header: Option<Header>,
    pub(crate) kvs: KeyValues,
    pub(crate) more: bool,
    pub(crate) count: i64,
}

impl EncodedRangeResponse {
    pub(crate) fn new(header: Header, result: RangeResult<KeyValues>) -> EncodedRangeResponse {
        let RangeResult { kvs, more, count, .. } = result;
        EncodedRangeResponse { header: Some(header), kvs, more, count }
    }

    /// The length of the encoded message.
    pub(crate) fn encoded_len(&self) -> usize {
        let kvs: usize = match &self.kvs {
            KeyValues::Records(records) => {
                records.iter().map(|record| field_bytes(record.len())).sum()
            }
            KeyValues::Fields(fields) => fields.chunks.iter().map(Bytes::len).sum(),
        };
        self.header.as_ref().map_or(0, Header::field_len) + kvs + self.tail().encoded_len()
    }

    /// Appends the encoded message.
    pub(crate) fn encode(&self, target: &mut impl BufMut) {
        self.put_head(target);
        match &self.kvs {
            KeyValues::Records(records) => records.iter().for_each(|record| {
                put_field_header(record.len(), target);
                target.put_slice(record);
            }),
            KeyValues::Fields(fields) => {
                fields.chunks.iter().for_each(|chunk| target.put_slice(chunk));
            }
        }
        self.tail().encode_raw(target);
    }

    /// Encodes the message in frames, after the bytes of `head`. They are freed once they are sent.
    pub(crate) fn into_frames(self, mut head: BytesMut) -> Frames {
        head.reserve(self.encoded_len().min(FRAME_BYTES));
        self.put_head(&mut head);
        let mut tail = BytesMut::new();
        self.tail().encode_raw(&mut tail);
        let (chunks, prefix_bytes) = match self.kvs {
            KeyValues::Records(records) => (records, FIELD_PREFIX_BYTES),
            KeyValues::Fields(fields) => (fields.chunks, 0),
        };
        let (chunks, tail) = (chunks.into_iter(), tail.freeze());
        Frames { current: head, next: None, chunks, prefix_bytes, tail }
    }

    /// Decodes the key-values.
    ///
    /// # Errors
    /// A stored key-value is malformed.
    pub(crate) fn decode(self) -> Result<RangeResponse, Error> {
        let EncodedRangeResponse { header, kvs, more, count } = self;
        let header = header.map(|header| header.fields);
        let mut response =
            RangeResponse { header, kvs: Vec::with_capacity(kvs.len()), more, count };
        let decoded = match kvs {
            KeyValues::Records(records) => records.into_iter().try_for_each(|record| {
                response.kvs.push(KeyValue::decode(record)?);
                Ok(())
            }),
            KeyValues::Fields(fields) => {
                fields.chunks.into_iter().try_for_each(|chunk| response.merge(chunk))
            }
        };
        decoded.map_err(|error: DecodeError| Error::other(format!("etcdserver: {error}")))?;
        Ok(response)
    }

    /// Appends the fields before the key-values.
    fn put_head(&self, target: &mut impl BufMut) {
        if let Some(header) = &self.header {
            header.put_field(target);
        }
    }

    /// The fields after the key-values.
    fn tail(&self) -> RangeResponse {
        RangeResponse { more: self.more, count: self.count, ..RangeResponse::default() }
    }
}

/// Removes the prefix of a keyspace from key-values in memory, without decoding them.
pub(crate) fn cut_prefix(kvs: &mut KeyValues, cut: Option<&Arc<Scope>>) -> Result<(), Error> {
    let Some(scope) = cut else { return Ok(()) };
    match kvs {
        KeyValues::Records(records) => {
            let keys = records.len();
            // Each record is freed once it is copied.
            let chunks = take(records).into_iter().map(|record| {
                let mut field = BytesMut::with_capacity(field_bytes(record.len()));
                put_field_header(scope.len_after_cut(record.len(), 1), &mut field);
                scope.namespace.put_cut_record(&record, &mut field).map(|()| field.freeze())
            });
            *kvs = KeyValues::Fields(Fields { chunks: chunks.collect::<Result<_, _>>()?, keys });
        }
        KeyValues::Fields(fields) => {
            for chunk in &mut fields.chunks {
                // It is copied only if it shares its buffer.
                let mut cut = BytesMut::from(take(chunk));
                let len = scope.namespace.cut_fields(&mut cut)?;
                cut.truncate(len);
                *chunk = cut.freeze();
            }
        }
    }
    Ok(())
}

/// See [`EncodedRangeResponse::into_frames`].
#[derive(Debug)]
pub(crate) struct Frames {
    /// The start of the next frame.
    current: BytesMut,
    /// The frame after it, if that is an uncopied chunk.
    next: Option<Bytes>,
    chunks: std::vec::IntoIter<Bytes>,
    /// The maximum number of bytes of the field's prefix before each chunk; zero if chunks contain
    /// theirs.
    prefix_bytes: usize,
    /// The fields after the key-values, until they are in a frame.
    tail: Bytes,
}

impl Iterator for Frames {
    type Item = Bytes;

    fn next(&mut self) -> Option<Bytes> {
        if let Some(frame) = self.next.take() {
            return Some(frame);
        }
        let mut frame = take(&mut self.current);
        while let Some(chunk) = self.chunks.as_slice().first() {
            let is_uncopied = chunk.len() >= UNCOPIED_BYTES;
            let len = self.prefix_bytes + if is_uncopied { 0 } else { chunk.len() };
            if frame.capacity() < len {
                frame.reserve(FRAME_BYTES);
            }
            if frame.len() + len > FRAME_BYTES {
                return Some(frame.freeze());
            }
            let chunk = self.chunks.next().expect("the slice above is not empty");
            if self.prefix_bytes > 0 {
                put_field_header(chunk.len(), &mut frame);
            }
            match is_uncopied {
                false => frame.put_slice(&chunk),
                true if frame.is_empty() => return Some(chunk),
                true => {
                    self.next = Some(chunk);
                    return Some(frame.freeze());
                }
            }
        }
        frame.put_slice(&take(&mut self.tail));
        (!frame.is_empty()).then(|| frame.freeze())
    }
}

#[cfg(test)]
mod tests {
    use etcd_proto::etcdserverpb::ResponseHeader;

    use super::*;

    fn check(header: Option<ResponseHeader>, values: &[usize], more: bool, count: i64) {
        let key_value = |(number, &len): (usize, &usize)| KeyValue {
            key: number.to_string().into(),
            value: vec![7; len].into(),
            version: number as i64,
            ..KeyValue::default()
        };
        let kvs: Vec<_> = values.iter().enumerate().map(key_value).collect();
        let records = kvs.iter().map(|kv| kv.encode_to_vec().into()).collect();
        let chunk = |kvs: &[KeyValue]| {
            let fields = RangeResponse { kvs: kvs.to_vec(), ..RangeResponse::default() };
            Bytes::from(fields.encode_to_vec())
        };
        let chunks = kvs.chunk_by(|kv, _| kv.version % 7 != 0).map(chunk).collect();
        let fields = KeyValues::Fields(Fields { chunks, keys: kvs.len() });
        let response = RangeResponse { header, kvs, more, count };
        for kvs in [KeyValues::Records(records), fields] {
            check_encoding(
                EncodedRangeResponse { header: header.map(Header::from), kvs, more, count },
                &response,
            );
        }
    }

    fn check_encoding(response: EncodedRangeResponse, expected: &RangeResponse) {
        let (KeyValues::Records(chunks) | KeyValues::Fields(Fields { chunks, .. })) = &response.kvs;
        let longest = chunks.iter().map(Bytes::len).max().unwrap_or(0).max(FRAME_BYTES);
        let decoded = EncodedRangeResponse { kvs: response.kvs.clone(), ..response }.decode();
        assert_eq!(decoded.expect("an encoded response"), *expected);
        let expected = expected.encode_to_vec();
        assert_eq!(response.encoded_len(), expected.len());
        let mut encoded = BytesMut::new();
        response.encode(&mut encoded);
        assert_eq!(encoded, expected);
        let frames: Vec<Bytes> = response.into_frames(BytesMut::new()).collect();
        assert!(frames.iter().all(|frame| !frame.is_empty() && frame.len() <= longest));
        assert_eq!(frames.concat(), expected);
    }

    #[test]
    fn the_encoding_is_that_of_the_whole_message() {
        let header =
            ResponseHeader { cluster_id: 9, member_id: u64::MAX, revision: 3, raft_term: 2 };
        check(None, &[], false, 0);
        check(Some(header), &[], false, 0);
        check(Some(ResponseHeader::default()), &[0], true, 17);
        check(Some(header), &[1, 0, 200], false, 3);
    }

    #[test]
    fn frames_contain_the_whole_message_whatever_the_sizes() {
        let header = Some(ResponseHeader { revision: 3, ..ResponseHeader::default() });
        check(header, &[100; 3000], true, 1 << 40);
        check(header, &[FRAME_BYTES * 2, 1, FRAME_BYTES, FRAME_BYTES, 5], false, 5);
        check(header, &[UNCOPIED_BYTES; 9], false, 9);
        for len in FRAME_BYTES - 80..FRAME_BYTES + 8 {
            check(header, &[len / 5; 5], false, 5);
            check(None, &[len - 3 * UNCOPIED_BYTES, 16_000, 16_000, 16_000], true, 4);
        }
    }
}
