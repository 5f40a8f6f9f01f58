//! The framed protocol between members: batches of messages on a connection without HTTP/2.
//!
//! A frame is a header and a payload. Numbers are little-endian.
//!
//! | bytes | what |
//! |------:|------|
//! | 4 | length of the payload |
//! | 4 | zero if the payload is a `raftpb.MessageBatch`; else a gRPC status code, and the payload is its message |
//! | 4 | CRC-32C of the payload |
//! | 4 | CRC-32C of the above |

use std::time::Duration;

use bytes::{Buf, BytesMut};
use crc32c::crc32c;
use etcd_proto::raftpb::MessageBatch;
use etcd_transport::Upgrade;
use prost::Message as _;
use tokio_util::codec::{Decoder, Encoder};
use tonic::{Code, Status};

/// The limit of a gRPC message between members. One entry may be as large as `--max-request-bytes` allows.
pub const MAX_MESSAGE_BYTES: usize = 1 << 30;

/// How a connection switches to this protocol.
pub const UPGRADE: Upgrade = Upgrade { path: "/raft/frames", protocol: "raft-frames/1" };

/// The member that has opened a connection pings it after this long without a call. The other
/// member relies on TCP's keepalive.
pub(crate) const IDLE_PING_INTERVAL: Duration = Duration::from_secs(5);

const HEADER_BYTES: usize = 16;
/// The bytes of the header before its own checksum.
const FIELD_BYTES: usize = 12;
/// The least room for a read, so that a small frame takes one system call.
const MIN_READ_BYTES: usize = 4 << 10;
/// The most room that a header alone reserves.
const MAX_READ_BYTES: usize = 2 << 20;

/// Encodes and decodes frames. While a frame arrives, the decoder yields an empty batch for each piece: on a thin link
/// that is the only sign of life.
#[derive(Default)]
pub struct FrameCodec {
    /// The bytes of the incomplete frame at the last empty batch.
    arrived: usize,
}

impl Encoder<Result<MessageBatch, Status>> for FrameCodec {
    type Error = Status;

    fn encode(
        &mut self,
        item: Result<MessageBatch, Status>,
        buffer: &mut BytesMut,
    ) -> Result<(), Status> {
        let (length, code) = match &item {
            Ok(batch) => (batch.encoded_len(), Code::Ok),
            Err(status) => (status.message().len(), status.code()),
        };
        check_length(length)?;
        let start = buffer.len();
        buffer.reserve(HEADER_BYTES + length);
        buffer.extend_from_slice(&[0; HEADER_BYTES]);
        match item {
            Ok(batch) => batch.encode_raw(buffer),
            Err(status) => buffer.extend_from_slice(status.message().as_bytes()),
        }
        let (header, payload) = buffer[start..].split_at_mut(HEADER_BYTES);
        let fields = [length as u32, code as u32, crc32c(payload)].map(u32::to_le_bytes);
        header[..FIELD_BYTES].copy_from_slice(fields.as_flattened());
        header[FIELD_BYTES..].copy_from_slice(&crc32c(fields.as_flattened()).to_le_bytes());
        Ok(())
    }
}

impl Decoder for FrameCodec {
    type Item = MessageBatch;
    type Error = Status;

    fn decode(&mut self, buffer: &mut BytesMut) -> Result<Option<MessageBatch>, Status> {
        let Some(mut header) = buffer.get(..HEADER_BYTES) else {
            buffer.reserve(MIN_READ_BYTES);
            return Ok(None);
        };
        let [length, code, payload_checksum, checksum] = [(); 4].map(|()| header.get_u32_le());
        verify(&buffer[..FIELD_BYTES], checksum)?;
        let length = length as usize;
        check_length(length)?;
        if let missing @ 1.. = (HEADER_BYTES + length).saturating_sub(buffer.len()) {
            buffer.reserve(missing.min(MAX_READ_BYTES));
            let has_grown = std::mem::replace(&mut self.arrived, buffer.len()) < buffer.len();
            return Ok(has_grown.then(MessageBatch::default));
        }
        self.arrived = 0;
        buffer.advance(HEADER_BYTES);
        let payload = buffer.split_to(length).freeze();
        verify(&payload, payload_checksum)?;
        match Code::from_i32(code.cast_signed()) {
            Code::Ok => MessageBatch::decode(payload)
                .map(Some)
                .map_err(|error| Status::invalid_argument(error.to_string())),
            code => Err(Status::new(code, String::from_utf8_lossy(&payload))),
        }
    }
}

fn check_length(length: usize) -> Result<(), Status> {
    if length > MAX_MESSAGE_BYTES {
        return Err(Status::out_of_range(format!("a frame of {length} bytes is too long")));
    }
    Ok(())
}

fn verify(bytes: &[u8], checksum: u32) -> Result<(), Status> {
    if crc32c(bytes) != checksum {
        return Err(Status::data_loss("a frame has a wrong checksum"));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use etcd_proto::raftpb::Message;

    use super::*;

    fn batch() -> MessageBatch {
        MessageBatch { messages: vec![Message { index: 7, term: 3, ..Message::default() }] }
    }

    fn encode(items: impl IntoIterator<Item = Result<MessageBatch, Status>>) -> BytesMut {
        let mut bytes = BytesMut::new();
        items
            .into_iter()
            .for_each(|item| FrameCodec::default().encode(item, &mut bytes).expect("it is short"));
        bytes
    }

    #[test]
    fn batches_and_statuses_arrive_byte_by_byte_and_show_their_progress() {
        let empty = || Ok(MessageBatch::default());
        let (mut codec, mut buffer, mut decoded) =
            (FrameCodec::default(), BytesMut::new(), Vec::new());
        for byte in encode([Ok(batch()), Ok(MessageBatch::default()), Err(Status::aborted("no"))]) {
            buffer.extend([byte]);
            while let Some(next) = codec.decode(&mut buffer).transpose() {
                decoded.push(next.map_err(|it| (it.code(), it.message().to_owned())));
            }
        }
        let mut expected = vec![empty(); batch().encoded_len()];
        expected.extend([
            Ok(batch()),
            empty(),
            empty(),
            empty(),
            Err((Code::Aborted, "no".to_owned())),
        ]);
        assert_eq!(decoded, expected);
    }

    #[test]
    fn any_changed_or_lost_byte_is_detected() {
        let bytes = encode([Ok(batch()), Ok(batch())]);
        for at in 0..bytes.len() / 2 {
            let (mut changed, mut shortened) = (bytes.to_vec(), bytes.to_vec());
            changed[at] ^= 1;
            shortened.remove(at);
            for damaged in [changed, shortened] {
                let decoded = FrameCodec::default().decode(&mut damaged[..].into());
                assert_eq!(decoded.map_err(|status| status.code()), Err(Code::DataLoss), "{at}");
            }
        }
    }
}
