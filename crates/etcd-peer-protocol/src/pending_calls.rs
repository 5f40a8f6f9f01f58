//! The calls on one stream that have no response yet.

use std::collections::HashMap;
use std::time::Duration;

use etcd_proto::raftpb::Message;
use prost::Message as _;
use tokio::sync::oneshot;
use tokio::time::Instant;

use crate::call::{CallError, CallResult, PeerCall};

/// A batch takes no further request once it has this many bytes.
pub const BATCH_BYTES: usize = 1 << 20;
/// How long a call whose caller has given up may stay without a response, at least.
const ABANDONED_TIMEOUT: Duration = Duration::from_secs(300);

/// The other member keeps the stream open, but has stopped to respond, as when its disk hangs.
#[derive(Debug, thiserror::Error)]
#[error("a call has had no response for {ABANDONED_TIMEOUT:?}")]
pub struct Stuck;

/// Pending calls by sequence number.
#[derive(Default)]
pub struct PendingCalls {
    calls: HashMap<u64, Pending>,
    next_sequence: u64,
    /// Invariant: the bytes of the requests in `calls`.
    bytes: usize,
    /// No request in `calls` has more bytes.
    largest: usize,
    /// When abandoned calls were last looked for, and `next_sequence` at that time.
    last_check: Option<(Instant, u64)>,
}

struct Pending {
    result: oneshot::Sender<CallResult>,
    bytes: usize,
}

impl PendingCalls {
    /// Sequence numbers start at `first_sequence`.
    pub fn new(first_sequence: u64) -> PendingCalls {
        PendingCalls { next_sequence: first_sequence, ..PendingCalls::default() }
    }

    /// Adds a call. Returns its request with a sequence number, and the bytes of the request. A one-way
    /// request gets no number.
    pub fn insert(&mut self, call: PeerCall) -> (Message, usize) {
        let PeerCall { mut request, result } = call;
        let Some(result) = result else {
            let bytes = request.encoded_len();
            return (request, bytes);
        };
        request.sequence = self.next_sequence;
        self.next_sequence += 1;
        let bytes = request.encoded_len();
        self.largest = if self.calls.is_empty() { bytes } else { self.largest.max(bytes) };
        self.calls.insert(request.sequence, Pending { result, bytes });
        self.bytes += bytes;
        (request, bytes)
    }

    /// Passes a response to its caller, which may be gone.
    pub fn complete(&mut self, response: Message) {
        if let Some(call) = self.calls.remove(&response.sequence) {
            self.bytes -= call.bytes;
            let _ = call.result.send(Ok(response));
        }
    }

    /// Fails all calls. They may have been received.
    pub fn fail(&mut self, error: &str) {
        self.bytes = 0;
        for (_, call) in self.calls.drain() {
            let _ = call.result.send(Err(CallError::Lost(error.to_owned())));
        }
    }

    /// Fails if an old call has neither a response nor a caller. Its stream must be closed then: callers that time
    /// out make new calls, which would accumulate.
    pub fn check_abandoned(&mut self, now: Instant) -> Result<(), Stuck> {
        let (checked_at, end) = *self.last_check.get_or_insert((now, self.next_sequence));
        if now < checked_at + ABANDONED_TIMEOUT {
            return Ok(());
        }
        self.last_check = Some((now, self.next_sequence));
        let mut old = self.calls.iter().filter(|(sequence, _)| **sequence < end);
        if old.any(|(_, call)| call.result.is_closed()) { Err(Stuck) } else { Ok(()) }
    }

    /// Whether no call waits for a response.
    pub fn is_empty(&self) -> bool {
        self.calls.is_empty()
    }

    /// The most bytes that the other member must receive before it can respond: one batch.
    pub(crate) fn bytes_before_response(&self) -> usize {
        self.bytes.min(BATCH_BYTES + self.largest)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_one_batch_counts_towards_the_timeout() {
        let mut pending = PendingCalls::new(1);
        let request = Message { context: vec![0; BATCH_BYTES / 2].into(), ..Message::default() };
        for _ in 0..64 {
            pending.insert(PeerCall::new(request.clone()).0);
        }
        assert!((BATCH_BYTES..2 * BATCH_BYTES).contains(&pending.bytes_before_response()));
    }

    #[test]
    fn only_an_old_call_without_a_caller_closes_the_stream() {
        let (mut pending, start) = (PendingCalls::new(1), Instant::now());
        let (awaited, _result) = PeerCall::new(Message::default());
        pending.insert(awaited);
        assert!(pending.check_abandoned(start).is_ok());
        pending.insert(PeerCall::new(Message::default()).0);
        assert!(pending.check_abandoned(start + ABANDONED_TIMEOUT).is_ok());
        assert!(pending.check_abandoned(start + ABANDONED_TIMEOUT * 3 / 2).is_ok());
        assert!(pending.check_abandoned(start + ABANDONED_TIMEOUT * 2).is_err());
    }

    #[test]
    fn a_response_completes_its_own_call() {
        let mut pending = PendingCalls::new(5);
        let (first, mut first_result) = PeerCall::new(Message { index: 9, ..Message::default() });
        let (second, mut second_result) = PeerCall::new(Message::default());
        assert_eq!(pending.insert(first).0.sequence, 5);
        assert_eq!(pending.insert(second).0.sequence, 6);
        pending.complete(Message { sequence: 6, ..Message::default() });
        pending.complete(Message { sequence: 7, ..Message::default() });
        assert!(first_result.try_recv().is_err() && pending.bytes_before_response() > 0);
        assert!(second_result.try_recv().is_ok_and(|result| result.is_ok()));
        pending.fail("closed");
        assert!(first_result.try_recv().is_ok_and(|result| result.is_err()));
        assert!(pending.is_empty() && pending.bytes_before_response() == 0);
    }
}
