//! Counts the keys and bytes of a range response as it arrives, without buffering it.

use anyhow::Result;
use tonic::Status;

use crate::client::streams::PREFIX_BYTES;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ResponseKind {
    /// A RangeResponse.
    Unary,
    /// RangeStreamResponses, with a RangeResponse in each.
    Streamed,
}

/// Protobuf field numbers.
mod field {
    /// In RangeStreamResponse.
    pub(super) const RANGE_RESPONSE: u64 = 1;
    /// In RangeResponse.
    pub(super) const KVS: u64 = 2;
    pub(super) const COUNT: u64 = 4;
    /// In KeyValue.
    pub(super) const KEY: u64 = 1;
    pub(super) const VALUE: u64 = 5;
}

/// The type of a message that is being parsed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum MessageKind {
    Chunk,
    Range,
    Pair,
}

/// The parser's state: what it expects next.
#[derive(Debug, Clone, Copy)]
enum Next {
    /// The gRPC prefix of a message, of which `read` bytes have been read.
    Prefix {
        read: usize,
    },
    Field,
    Number {
        field: u64,
    },
    Length {
        field: u64,
    },
    Skip {
        bytes: u64,
    },
}

/// An incremental parser that keeps only totals.
pub(crate) struct RangeCounter {
    response_kind: ResponseKind,
    next: Next,
    /// Messages that are open, outermost first, and where each ends.
    open: Vec<(MessageKind, u64)>,
    /// How many bytes were read.
    offset: u64,
    /// The partly read varint or message length.
    number: u64,
    shift: u32,
    /// The number of key-value pairs, including a partly received one.
    pub(crate) count: u64,
    /// The total size of keys and values.
    pub(crate) bytes: u64,
    /// The `count` field of the response.
    pub(crate) reported_count: u64,
    messages: u64,
}

impl RangeCounter {
    pub(crate) fn new(response_kind: ResponseKind) -> RangeCounter {
        RangeCounter {
            response_kind,
            next: Next::Prefix { read: 0 },
            open: Vec::with_capacity(3),
            offset: 0,
            number: 0,
            shift: 0,
            count: 0,
            bytes: 0,
            reported_count: 0,
            messages: 0,
        }
    }

    /// Parses the next bytes of the response.
    pub(crate) fn feed(&mut self, mut bytes: &[u8]) -> Result<(), Status> {
        while let Some((&byte, rest)) = bytes.split_first() {
            if let Next::Skip { bytes: left } = self.next {
                let part = left.min(bytes.len() as u64);
                bytes = &bytes[part as usize..];
                self.offset += part;
                self.next = Next::Skip { bytes: left - part };
                if left == part {
                    self.end_of_field()?;
                }
                continue;
            }
            bytes = rest;
            self.offset += 1;
            if let Next::Prefix { read } = self.next {
                self.prefix(read, byte)?;
                continue;
            }
            if self.shift > 63 {
                return Err(malformed());
            }
            self.number |= u64::from(byte & 0x7f) << self.shift;
            self.shift += 7;
            if byte & 0x80 == 0 {
                self.shift = 0;
                let number = std::mem::take(&mut self.number);
                self.integer(number)?;
            }
        }
        Ok(())
    }

    /// Checks, at the end of the call, that the response is complete.
    pub(crate) fn finish(&self) -> Result<(), Status> {
        let complete = matches!(self.next, Next::Prefix { read: 0 });
        if complete && (self.messages == 1 || self.response_kind == ResponseKind::Streamed) {
            Ok(())
        } else {
            Err(Status::internal("the response is truncated"))
        }
    }

    fn prefix(&mut self, read: usize, byte: u8) -> Result<(), Status> {
        if read == 0 {
            self.next = Next::Prefix { read: 1 };
            return if byte == 0 { Ok(()) } else { Err(malformed()) };
        }
        self.number = self.number << 8 | u64::from(byte);
        self.next = Next::Prefix { read: read + 1 };
        if read + 1 == PREFIX_BYTES {
            let length = std::mem::take(&mut self.number);
            self.messages += 1;
            let kind = if self.response_kind == ResponseKind::Unary {
                MessageKind::Range
            } else {
                MessageKind::Chunk
            };
            self.open.push((kind, self.offset + length));
            self.end_of_field()?;
        }
        Ok(())
    }

    fn integer(&mut self, number: u64) -> Result<(), Status> {
        let kind = self.open.last().map(|(kind, _)| *kind).ok_or_else(malformed)?;
        match self.next {
            Next::Field => {
                let field = number >> 3;
                self.next = match number & 7 {
                    0 => Next::Number { field },
                    1 => Next::Skip { bytes: 8 },
                    2 => Next::Length { field },
                    5 => Next::Skip { bytes: 4 },
                    _ => return Err(malformed()),
                };
                return Ok(());
            }
            Next::Length { field } => {
                let inner = match (kind, field) {
                    (MessageKind::Chunk, field::RANGE_RESPONSE) => Some(MessageKind::Range),
                    (MessageKind::Range, field::KVS) => Some(MessageKind::Pair),
                    _ => None,
                };
                if let Some(inner) = inner {
                    self.count += u64::from(inner == MessageKind::Pair);
                    self.open.push((inner, self.offset.saturating_add(number)));
                } else if number > 0 {
                    let counts =
                        kind == MessageKind::Pair && matches!(field, field::KEY | field::VALUE);
                    self.bytes += if counts { number } else { 0 };
                    self.next = Next::Skip { bytes: number };
                    return Ok(());
                }
            }
            Next::Number { field } if kind == MessageKind::Range && field == field::COUNT => {
                self.reported_count = number;
            }
            _ => {}
        }
        self.end_of_field()
    }

    /// Closes the messages that end at the current offset.
    fn end_of_field(&mut self) -> Result<(), Status> {
        while let Some((_, end)) = self.open.last() {
            if *end > self.offset {
                self.next = Next::Field;
                return Ok(());
            }
            if *end < self.offset {
                return Err(malformed());
            }
            self.open.pop();
        }
        self.next = Next::Prefix { read: 0 };
        Ok(())
    }
}

fn malformed() -> Status {
    Status::internal("the range response is malformed")
}

#[cfg(test)]
mod tests {
    use super::*;
    use bytes::Bytes;
    use etcd_proto::etcdserverpb::{RangeResponse, RangeStreamResponse, ResponseHeader};
    use etcd_proto::mvccpb::KeyValue;
    use prost::Message;

    fn response(count: usize) -> RangeResponse {
        let pair = |index: usize| KeyValue {
            key: Bytes::from(vec![b'k'; index % 3 + 1]),
            value: Bytes::from(vec![b'v'; index * 40]),
            mod_revision: 1 << (index % 60),
            lease: -1,
            ..KeyValue::default()
        };
        RangeResponse {
            header: Some(ResponseHeader { revision: 7, ..ResponseHeader::default() }),
            kvs: (0..count).map(pair).collect(),
            more: true,
            count: 1000,
        }
    }

    fn framed(message: &impl Message) -> Vec<u8> {
        let encoded = message.encode_to_vec();
        let length = (encoded.len() as u32).to_be_bytes();
        [&[0][..], &length, &encoded].concat()
    }

    fn moved(response: &RangeResponse) -> u64 {
        response.kvs.iter().map(|pair| (pair.key.len() + pair.value.len()) as u64).sum()
    }

    #[test]
    fn a_response_counts_the_same_in_pieces_of_any_size() {
        let response = response(12);
        let bytes = framed(&response);
        for piece in [1, 2, 3, 7, 100, 5000] {
            let mut counter = RangeCounter::new(ResponseKind::Unary);
            for part in bytes.chunks(piece) {
                assert!(counter.finish().is_err());
                counter.feed(part).expect("a response");
            }
            counter.finish().expect("a complete message");
            assert_eq!(
                (counter.count, counter.bytes, counter.reported_count),
                (12, moved(&response), 1000)
            );
        }
    }

    #[test]
    fn chunks_are_summed() {
        let chunks = [response(3), response(0), response(5)];
        let mut counter = RangeCounter::new(ResponseKind::Streamed);
        for chunk in &chunks {
            let chunk = RangeStreamResponse { range_response: Some(chunk.clone()) };
            counter.feed(&framed(&chunk)).expect("a chunk");
        }
        counter.feed(&framed(&RangeStreamResponse::default())).expect("an empty chunk");
        counter.finish().expect("a complete message");
        assert_eq!((counter.count, counter.bytes), (8, chunks.iter().map(moved).sum()));
    }

    #[test]
    fn a_malformed_response_is_an_error() {
        // The pair is longer than the response that contains it.
        assert!(
            RangeCounter::new(ResponseKind::Unary)
                .feed(b"\0\0\0\0\x04\x12\x05\x0a\x03abc")
                .is_err()
        );
        assert!(RangeCounter::new(ResponseKind::Unary).feed(b"\x01").is_err());
        assert!(RangeCounter::new(ResponseKind::Unary).finish().is_err());
    }
}
