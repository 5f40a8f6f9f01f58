//! The message in which a member asks another one for its checksum.
//!
//! It is a ping with a context. Earlier releases answer it as any other, and so without a checksum.

use bytes::Bytes;
use etcd_proto::raftpb::Message;

use crate::peer_stream::call::ping_request;
use crate::state_machine::checksum::Checksum;

/// The context of the request.
const CHECKSUM: &[u8] = b"Checksum";

/// The response.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ChecksumResponse {
    /// After the requested entry, or after the last applied one if that is earlier.
    pub(crate) checksum: Option<Checksum>,
    /// The term in which the member leads.
    pub(crate) led_term: Option<u64>,
    /// The end of its log, read after `led_term`.
    pub(crate) last_index: u64,
}

pub(crate) fn request(index: u64) -> Message {
    Message { context: Bytes::from_static(CHECKSUM), commit: index, ..ping_request() }
}

/// The index that a ping asks for.
pub(crate) fn requested_index(ping: &Message) -> Option<u64> {
    (ping.context == CHECKSUM).then_some(ping.commit)
}

impl ChecksumResponse {
    pub(crate) fn to_wire(self) -> Message {
        let context = self.checksum.map(|it| Bytes::copy_from_slice(&it.to_bytes()));
        Message {
            context: context.unwrap_or_default(),
            term: self.led_term.unwrap_or(0),
            commit: self.last_index,
            ..ping_request()
        }
    }

    pub(crate) fn from_wire(message: &Message) -> ChecksumResponse {
        ChecksumResponse {
            checksum: Checksum::from_bytes(&message.context),
            led_term: Some(message.term).filter(|term| *term > 0),
            last_index: message.commit,
        }
    }
}
