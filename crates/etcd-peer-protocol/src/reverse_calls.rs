//! Calls to members that this one cannot connect to, on the streams that they have opened.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use etcd_proto::raftpb::Message;
use parking_lot::Mutex;
use tokio::sync::mpsc;
use tokio::time::Instant;

use crate::call::{PeerCall, ping_request};
use crate::framing::IDLE_PING_INTERVAL;

/// The bit of a sequence number that marks messages in the reverse direction of a stream.
pub const REVERSE: u64 = 1 << 63;

/// Whether a message belongs to a call in the reverse direction of its stream.
pub fn is_reverse(message: &Message) -> bool {
    message.sequence & REVERSE != 0
}

/// The streams that other members have opened, and on which they accept calls. Cheap to clone.
#[derive(Clone)]
pub struct ReverseCalls {
    shared: Arc<Shared>,
}

struct Shared {
    /// A stream on which nothing was received for longer than this may be broken, and is not used.
    idle_timeout: Duration,
    /// The open streams of each member, the latest last.
    streams: Mutex<HashMap<u64, Vec<ReverseStream>>>,
}

struct ReverseStream {
    calls: mpsc::UnboundedSender<PeerCall>,
    opened_at: Instant,
    /// Shared with the receiver; `None` before the first message.
    last_received: Arc<Mutex<Option<Instant>>>,
}

impl ReverseStream {
    fn was_heard_within(&self, limit: Duration) -> bool {
        self.last_received.lock().is_some_and(|at| at.elapsed() <= limit)
    }
}

/// Receives the calls to be sent on one stream.
pub struct ReverseReceiver {
    registry: ReverseCalls,
    member: u64,
    calls: mpsc::UnboundedReceiver<PeerCall>,
    last_received: Arc<Mutex<Option<Instant>>>,
}

impl ReverseCalls {
    /// No stream is registered yet. One on which nothing was received for `idle_timeout` gets no calls.
    pub fn new(idle_timeout: Duration) -> ReverseCalls {
        ReverseCalls { shared: Arc::new(Shared { idle_timeout, streams: Mutex::default() }) }
    }

    /// Registers a stream that `member` has opened to this one.
    pub fn register(&self, member: u64) -> ReverseReceiver {
        let (sender, calls) = mpsc::unbounded_channel();
        let opened_at = Instant::now();
        let last_received = Arc::new(Mutex::new(None));
        let stream =
            ReverseStream { calls: sender, opened_at, last_received: last_received.clone() };
        self.shared.streams.lock().entry(member).or_default().push(stream);
        ReverseReceiver { registry: self.clone(), member, calls, last_received }
    }

    /// Queues a call. Returns it if the member has no such stream.
    pub fn send(&self, member: u64, call: PeerCall) -> Option<PeerCall> {
        match self.shared.streams.lock().get(&member).and_then(|all| in_use(all)) {
            Some(stream) if self.is_alive(stream) => {
                stream.calls.send(call).err().map(|unsent| unsent.0)
            }
            _ => Some(call),
        }
    }

    /// Pings the member on the stream that it has opened, unless that has been silent for two idle
    /// ping intervals.
    pub fn ping(&self, member: u64) {
        if let Some(stream) = self.shared.streams.lock().get(&member).and_then(|all| in_use(all))
            && stream.was_heard_within(IDLE_PING_INTERVAL * 2)
        {
            // No call has this number, so the response is dropped.
            let request = Message { sequence: u64::MAX, ..ping_request() };
            drop(stream.calls.send(PeerCall { request, result: None }));
        }
    }

    /// When the member opened its stream, if it has one that is alive.
    pub fn connected_since(&self, member: u64) -> Option<Instant> {
        let streams = self.shared.streams.lock();
        let stream = in_use(streams.get(&member)?).filter(|stream| self.is_alive(stream))?;
        Some(stream.opened_at)
    }

    /// When the member opened its stream, if it has one.
    pub fn opened_at(&self, member: u64) -> Option<Instant> {
        self.shared.streams.lock().get(&member)?.last().map(|stream| stream.opened_at)
    }

    fn is_alive(&self, stream: &ReverseStream) -> bool {
        stream.was_heard_within(self.shared.idle_timeout)
    }
}

/// The latest stream on which its member has sent something. A member whose attempts to connect overlap keeps one
/// stream, and sends on it at once. It drops the others unused, and a call on one of those would be lost.
fn in_use(streams: &[ReverseStream]) -> Option<&ReverseStream> {
    streams.iter().rfind(|stream| stream.last_received.lock().is_some())
}

impl ReverseReceiver {
    /// Waits for the next call to send. It is cancel safe.
    pub async fn next(&mut self) -> PeerCall {
        self.calls.recv().await.expect("the sender is removed only with this receiver")
    }

    /// Notes that something was received on the stream.
    pub fn record_received(&self) {
        *self.last_received.lock() = Some(Instant::now());
    }
}

impl Drop for ReverseReceiver {
    fn drop(&mut self) {
        let mut streams = self.registry.shared.streams.lock();
        let Some(open) = streams.get_mut(&self.member) else { return };
        open.retain(|stream| !Arc::ptr_eq(&stream.last_received, &self.last_received));
        if open.is_empty() {
            streams.remove(&self.member);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const IDLE: Duration = Duration::from_millis(300);

    fn call() -> PeerCall {
        PeerCall::new(Message::default()).0
    }

    #[tokio::test(start_paused = true)]
    async fn calls_go_to_the_latest_stream_of_a_member() {
        let calls = ReverseCalls::new(IDLE);
        assert!(calls.send(7, call()).is_some());
        let first = calls.register(7);
        let mut second = calls.register(7);
        second.record_received();
        drop((first, calls.register(7)));
        assert!(calls.send(7, call()).is_none());
        assert!(calls.send(8, call()).is_some(), "another member");
        second.next().await;
        drop(second);
        assert!(calls.send(7, call()).is_some());
    }

    #[tokio::test(start_paused = true)]
    async fn no_call_goes_to_a_stream_that_its_member_has_never_used() {
        let calls = ReverseCalls::new(IDLE);
        let mut kept = calls.register(7);
        let dropped = calls.register(7);
        assert!(calls.send(7, call()).is_some(), "the member may keep either");
        kept.record_received();
        assert!(calls.send(7, call()).is_none());
        calls.ping(7);
        assert_eq!([kept.calls.len(), dropped.calls.len()], [2, 0]);
        kept.next().await;
    }

    #[tokio::test(start_paused = true)]
    async fn a_silent_stream_is_not_used() {
        let calls = ReverseCalls::new(IDLE);
        let stream = calls.register(7);
        stream.record_received();
        tokio::time::advance(IDLE * 2).await;
        assert!(calls.send(7, call()).is_some());
        stream.record_received();
        assert!(calls.send(7, call()).is_none());
    }
}
