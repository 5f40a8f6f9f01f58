//! The messages with which a member forwards a batch of commands to the leader.

use bytes::Bytes;
use etcd_peer_protocol::DEFERRABLE;
use etcd_proto::raftpb::{Entry, Message, MessageType, Proposal};
use tokio::sync::oneshot;

/// The leader may defer its response to a batch of up to this many commands: the sender sees them in its log. Larger
/// batches are a sign of full load, where the log is applied later.
const DEFERRABLE_COMMANDS: usize = 16;

/// The `context` of a refusal for lack of disk space.
const NO_DISK_SPACE: &[u8] = &[1];

/// A batch of another member, for which this one is the leader.
pub(crate) struct ForwardedBatch {
    pub(crate) proposals: Vec<Proposal>,
    /// The only term in which it may be appended.
    pub(crate) term: u64,
    pub(crate) result: oneshot::Sender<ForwardResult>,
}

impl ForwardedBatch {
    /// Responds to the other member, which may be gone.
    pub(crate) fn respond(self, result: ForwardResult) {
        let _ = self.result.send(result);
    }
}

/// The request for `commands`, an encoded batch of `count` commands, which is bound to `term`.
pub(crate) fn request(commands: Bytes, count: usize, term: u64) -> Message {
    Message {
        r#type: MessageType::MsgBoundProp.into(),
        term,
        entries: vec![Entry { data: commands, ..Entry::default() }],
        context: Bytes::from_static(if count <= DEFERRABLE_COMMANDS { DEFERRABLE } else { b"" }),
        ..Message::default()
    }
}

/// What the leader has done with a batch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ForwardResult {
    /// It is committed in the entry at this index.
    Appended(u64),
    /// It is in no log: the member does not lead in the batch's term, or is transferring leadership.
    Refused,
    /// It is in no log: some commands need disk space that the leader lacks.
    NoDiskSpace,
    /// It may be in a log.
    Unknown,
}

impl ForwardResult {
    pub(crate) fn to_wire(self) -> Message {
        let response = Message { r#type: MessageType::MsgPropResp.into(), ..Message::default() };
        match self {
            ForwardResult::Appended(index) => Message { index, ..response },
            ForwardResult::Refused => Message { reject: true, ..response },
            ForwardResult::NoDiskSpace => {
                Message { reject: true, context: Bytes::from_static(NO_DISK_SPACE), ..response }
            }
            ForwardResult::Unknown => response,
        }
    }

    pub(crate) fn from_wire(response: &Message) -> ForwardResult {
        match (response.reject, response.index) {
            (true, _) if response.context == NO_DISK_SPACE => ForwardResult::NoDiskSpace,
            (true, _) => ForwardResult::Refused,
            (false, 0) => ForwardResult::Unknown,
            (false, index) => ForwardResult::Appended(index),
        }
    }
}
