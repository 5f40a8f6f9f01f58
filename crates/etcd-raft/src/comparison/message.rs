//! The message in which a member asks another one for its checksum.
//!
//! It is a ping with a context.

use bytes::Bytes;
use etcd_peer_protocol::ping_request;
use etcd_proto::raftpb::Message;

use crate::state_machine::checksum::Checksum;

/// The context of the request.
const CHECKSUM: &[u8] = b"Checksum";
/// Flags in `reject_hint`: the first in the request, the others in the response.
const NEEDS_RESTART: u64 = 1;
const IS_FROM_SNAPSHOT: u64 = 2;
const HAS_DIFFERENCE: u64 = 4;

/// The request.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ChecksumRequest {
    /// The last entry that the sender has applied.
    pub(crate) index: u64,
    /// Whether the sender's checksum does not cover its state, so that the leader must restart the
    /// checksums of all members.
    pub(crate) needs_restart: bool,
}

/// The response.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ChecksumResponse {
    /// The checksum after the requested entry, or else after the last applied one.
    pub(crate) checksum: Option<Checksum>,
    /// Whether the state came with a snapshot, and has not been confirmed since.
    pub(crate) is_from_snapshot: bool,
    /// Whether the member has a state, knows of a different one, and has not been confirmed since.
    pub(crate) has_difference: bool,
    /// The term in which the member leads.
    pub(crate) led_term: Option<u64>,
    /// The end of its log, read after `led_term`.
    pub(crate) last_index: u64,
}

impl ChecksumRequest {
    pub(crate) fn to_wire(self) -> Message {
        Message {
            context: Bytes::from_static(CHECKSUM),
            commit: self.index,
            reject_hint: u64::from(self.needs_restart) * NEEDS_RESTART,
            ..ping_request()
        }
    }

    /// `None` for another ping.
    pub(crate) fn from_wire(ping: &Message) -> Option<ChecksumRequest> {
        let needs_restart = ping.reject_hint & NEEDS_RESTART != 0;
        (ping.context == CHECKSUM).then_some(ChecksumRequest { index: ping.commit, needs_restart })
    }
}

impl ChecksumResponse {
    pub(crate) fn to_wire(self) -> Message {
        let context = self.checksum.map(|it| Bytes::copy_from_slice(&it.to_bytes()));
        Message {
            context: context.unwrap_or_default(),
            term: self.led_term.unwrap_or(0),
            commit: self.last_index,
            reject_hint: u64::from(self.is_from_snapshot) * IS_FROM_SNAPSHOT
                + u64::from(self.has_difference) * HAS_DIFFERENCE,
            ..ping_request()
        }
    }

    pub(crate) fn from_wire(message: &Message) -> ChecksumResponse {
        ChecksumResponse {
            checksum: Checksum::from_bytes(&message.context),
            is_from_snapshot: message.reject_hint & IS_FROM_SNAPSHOT != 0,
            has_difference: message.reject_hint & HAS_DIFFERENCE != 0,
            led_term: Some(message.term).filter(|term| *term > 0),
            last_index: message.commit,
        }
    }
}
