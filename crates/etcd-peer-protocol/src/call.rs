//! Requests to other members, and their responses.

use etcd_proto::raftpb::{Message, MessageType};
use tokio::sync::oneshot;

/// Why a request has no response.
#[derive(Debug, Clone, thiserror::Error)]
pub enum CallError {
    /// The request was not sent: no process listens at the URLs of the other member.
    #[error("{0}")]
    Refused(String),
    /// The request was not sent.
    #[error("{0}")]
    NotSent(String),
    /// The other member may have received it.
    #[error("{0}")]
    Lost(String),
}

/// A request without an effect. Its response shows that the other member is there.
pub fn ping_request() -> Message {
    Message { r#type: MessageType::MsgGreeting.into(), ..Message::default() }
}

/// The `context` of a forwarded proposal whose sender does not wait for the news of its success.
pub const DEFERRABLE: &[u8] = b"Deferrable";

/// The result of a request.
pub type CallResult = Result<Message, CallError>;

/// A request, and the sender of its result.
pub struct PeerCall {
    /// The message to send. Its stream gives it a sequence number.
    pub request: Message,
    /// `None` for a one-way request.
    pub result: Option<oneshot::Sender<CallResult>>,
}

impl PeerCall {
    /// A call, and the receiver of its result.
    pub fn new(request: Message) -> (PeerCall, oneshot::Receiver<CallResult>) {
        let (result, receiver) = oneshot::channel();
        (PeerCall { request, result: Some(result) }, receiver)
    }

    /// Fails the call. The caller may be gone.
    pub fn fail(self, error: CallError) {
        if let Some(result) = self.result {
            let _ = result.send(Err(error));
        }
    }
}
