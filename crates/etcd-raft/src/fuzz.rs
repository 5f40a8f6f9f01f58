//! The fuzz target of the frames and messages of peers.

use bytes::BytesMut;
use crc32c::crc32c;
use etcd_peer_protocol::FrameCodec;
use etcd_proto::raftpb::{Entry, Message, MessageBatch};
use prost::Message as _;
use tokio_util::codec::Decoder as _;

use crate::member_change::encoding;
use crate::member_change::report::ReportResponse;
use crate::peers::peer_stream::codec;

/// Decodes the input as the payload of a frame with right checksums, and then as raw frames. Reads
/// each message as every kind, and returns their number.
pub fn run(input: &[u8]) -> usize {
    let fields = [input.len() as u32, 0, crc32c(input)].map(u32::to_le_bytes).concat();
    let bytes = [&fields[..], &crc32c(&fields).to_le_bytes(), input, input].concat();
    let (mut buffer, mut count) = (BytesMut::from(&bytes[..]), 0);
    let mut frames = FrameCodec::default();
    while let Ok(Some(batch)) = frames.decode(&mut buffer) {
        for message in batch.messages {
            let _ = codec::append_result_from_wire(&message);
            let _ = codec::vote_request_from_wire(&message);
            let _ = codec::vote_response_from_wire(&message);
            let _ = codec::transfer_from_wire(&message);
            let _ = encoding::request_from_wire(&message.context);
            let _ = encoding::result_from_wire(&message);
            let _ = ReportResponse::from_wire(&message);
            let _ = codec::append_from_wire(message);
            count += 1;
        }
    }
    count
}

/// A message with one entry.
pub fn seed() -> Vec<u8> {
    let entries = vec![Entry { term: 2, index: 8, data: "command".into(), ..Entry::default() }];
    let message = Message { term: 2, index: 7, commit: 7, entries, ..Message::default() };
    MessageBatch { messages: vec![message] }.encode_to_vec()
}

#[test]
fn the_seed_is_valid() {
    assert_eq!(run(&seed()), 1);
}

#[test]
fn a_membership_without_voters_causes_no_panic() {
    assert_eq!(run(b"\x0a\x15\x20\xf5\xcf\x07\x3a\x0d\x08\x02\x18\x10\x22\x07\x0a\x05\x20\x64\x80\x45\x02\x40\x07"), 1);
}
