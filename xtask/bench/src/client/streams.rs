//! The state of all HTTP/2 streams of one connection, without any I/O.

use std::collections::{HashMap, VecDeque};
use std::task::Waker;

use prost::Message;
use tonic::Status;

use crate::client::frames::{self, FrameHeader, flag, kind, setting};
use crate::client::request_headers::{Method, RequestHeaders};
use crate::client::response_headers::ResponseHeaders;

/// The receive window. It is large so that flow control does not throttle big ranges.
const WINDOW_BYTES: u32 = 8 << 20;
/// A WINDOW_UPDATE is sent after this many bytes have been received.
pub(crate) const WINDOW_UPDATE_BYTES: u32 = WINDOW_BYTES / 2;
/// The size of a gRPC message's prefix: the compression flag and the length.
pub(crate) const PREFIX_BYTES: usize = 5;

/// Whether more messages follow on a call.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum End {
    Last,
    More,
}

/// What a caller waits for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Awaited {
    /// Any response data, or the end of the call.
    Bytes,
    /// The end of the call.
    End,
}

/// The state of one connection. Callers' operations are here; `incoming_frames` handles the
/// server's frames.
pub(crate) struct Streams {
    /// The bytes to be written to the socket.
    pub(crate) out: Vec<u8>,
    pub(crate) calls: HashMap<u32, Call>,
    next_id: u32,
    pub(crate) requests: RequestHeaders,
    pub(crate) responses: ResponseHeaders,
    /// The server's limits: initial stream window, connection window, frame size, concurrent
    /// streams.
    pub(crate) call_window: i64,
    pub(crate) send_window: i64,
    pub(crate) frame_bytes: usize,
    pub(crate) max_calls: usize,
    /// The number of streams that are open or half-closed.
    open: usize,
    /// Messages that are blocked by flow control, in order.
    blocked: VecDeque<BlockedMessage>,
    /// Callers that wait because `max_calls` is reached.
    waiting: VecDeque<Waker>,
    /// Bytes received since the connection's last WINDOW_UPDATE.
    pub(crate) unreleased_bytes: u32,
    pub(crate) block: Option<PartialHeaderBlock>,
    pub(crate) settings_received: bool,
    /// Once this is set, new calls fail with it.
    closed: Option<Status>,
}

/// A call that its caller has not dropped.
pub(crate) struct Call {
    /// The stream's send window.
    pub(crate) window: i64,
    /// Bytes received since the stream's last WINDOW_UPDATE.
    pub(crate) unreleased_bytes: u32,
    /// The number of this call's messages in `Streams::blocked`.
    blocked: usize,
    /// The last message has not been sent.
    sending: bool,
    /// Response data that the caller has not taken yet.
    pub(crate) received: Vec<u8>,
    pub(crate) outcome: Option<Result<(), Status>>,
    pub(crate) waker: Option<(Waker, Awaited)>,
}

struct BlockedMessage {
    stream: u32,
    bytes: Vec<u8>,
    sent: usize,
    end: End,
}

/// A header block that waits for CONTINUATION frames.
pub(crate) struct PartialHeaderBlock {
    pub(crate) stream: u32,
    pub(crate) ends_stream: bool,
    pub(crate) bytes: Vec<u8>,
}

impl Streams {
    pub(crate) fn new(authority: String) -> Streams {
        let mut out = frames::PREFACE.to_vec();
        let settings = [(setting::ENABLE_PUSH, 0), (setting::INITIAL_WINDOW_SIZE, WINDOW_BYTES)];
        frames::write_settings(&mut out, &settings);
        let increment = WINDOW_BYTES - frames::DEFAULT_WINDOW_BYTES as u32;
        frames::write_window_update(&mut out, 0, increment);
        Streams {
            out,
            calls: HashMap::new(),
            next_id: 1,
            requests: RequestHeaders::new(authority),
            responses: ResponseHeaders::new(),
            call_window: frames::DEFAULT_WINDOW_BYTES,
            send_window: frames::DEFAULT_WINDOW_BYTES,
            frame_bytes: frames::DEFAULT_FRAME_BYTES,
            max_calls: usize::MAX,
            open: 0,
            blocked: VecDeque::new(),
            waiting: VecDeque::new(),
            unreleased_bytes: 0,
            block: None,
            settings_received: false,
            closed: None,
        }
    }

    /// Opens a stream and returns its ID. At the server's stream limit, returns `None` and wakes
    /// `waker` when a stream closes.
    pub(crate) fn start_call(
        &mut self,
        method: Method,
        waker: &Waker,
    ) -> Result<Option<u32>, Status> {
        if let Some(status) = &self.closed {
            return Err(status.clone());
        }
        if self.open >= self.max_calls {
            self.waiting.push_back(waker.clone());
            return Ok(None);
        }
        let stream = self.next_id;
        self.next_id += 2;
        self.open += 1;
        let start = self.out.len();
        let header =
            FrameHeader { payload_bytes: 0, kind: kind::HEADERS, flags: flag::END_HEADERS, stream };
        header.write(&mut self.out);
        self.requests.write(method, &mut self.out);
        let payload_bytes = self.out.len() - start - frames::HEADER_BYTES;
        // A block has at most a few hundred bytes, so the low 16 bits of the length suffice.
        self.out[start + 1..start + 3].copy_from_slice(&(payload_bytes as u16).to_be_bytes());
        let call = Call {
            window: self.call_window,
            unreleased_bytes: 0,
            blocked: 0,
            sending: true,
            received: Vec::new(),
            outcome: None,
            waker: None,
        };
        self.calls.insert(stream, call);
        Ok(Some(stream))
    }

    /// Sends a message on a call, or queues it until flow control allows.
    pub(crate) fn send(&mut self, stream: u32, message: &impl Message, end: End) {
        let Some(call) = self.calls.get_mut(&stream) else { return };
        let message_bytes = message.encoded_len();
        let bytes = PREFIX_BYTES + message_bytes;
        let allowed = call.window.min(self.send_window);
        if call.blocked > 0 || bytes as i64 > allowed || bytes > self.frame_bytes {
            call.blocked += 1;
            let mut encoded = Vec::with_capacity(bytes);
            write_message(&mut encoded, message, message_bytes);
            self.blocked.push_back(BlockedMessage { stream, bytes: encoded, sent: 0, end });
            return self.send_blocked();
        }
        call.window -= bytes as i64;
        self.send_window -= bytes as i64;
        call.sending = end == End::More;
        let flags = if call.sending { 0 } else { flag::END_STREAM };
        FrameHeader { payload_bytes: bytes, kind: kind::DATA, flags, stream }.write(&mut self.out);
        write_message(&mut self.out, message, message_bytes);
    }

    /// Moves the call's received data into `bytes`, which must be empty. Returns `None` and
    /// registers `waker` if `awaited` has not arrived yet.
    pub(crate) fn take_received(
        &mut self,
        stream: u32,
        bytes: &mut Vec<u8>,
        awaited: Awaited,
        waker: &Waker,
    ) -> Option<Result<End, Status>> {
        let Some(call) = self.calls.get_mut(&stream) else {
            return Some(Err(Status::internal("the call has already ended")));
        };
        if let Some(outcome) = &call.outcome {
            std::mem::swap(&mut call.received, bytes);
            return Some(outcome.clone().map(|()| End::Last));
        }
        if awaited == Awaited::Bytes && !call.received.is_empty() {
            std::mem::swap(&mut call.received, bytes);
            return Some(Ok(End::More));
        }
        call.waker = Some((waker.clone(), awaited));
        None
    }

    /// Removes the call, and resets its stream if that is still open.
    pub(crate) fn drop_call(&mut self, stream: u32) {
        let Some(call) = self.calls.remove(&stream) else { return };
        if call.outcome.is_none() || call.sending {
            if self.closed.is_none() {
                frames::write_reset(&mut self.out, stream, frames::CANCEL);
            }
            self.release_slot();
        }
        if call.blocked > 0 {
            self.blocked.retain(|blocked| blocked.stream != stream);
        }
    }

    /// Fails all pending and future calls with `status`.
    pub(crate) fn close(&mut self, status: Status) {
        self.blocked.clear();
        self.fail_calls_above(0, &status);
    }

    /// Sends as much of the blocked messages as flow control allows.
    pub(crate) fn send_blocked(&mut self) {
        let mut blocked = std::mem::take(&mut self.blocked);
        // Streams whose window is exhausted. Their later messages must wait too.
        let mut stuck = Vec::new();
        blocked.retain_mut(|message| {
            let Some(call) = self.calls.get_mut(&message.stream) else { return false };
            if call.outcome.is_some() {
                return false;
            }
            while message.sent < message.bytes.len() {
                let allowed = call.window.min(self.send_window).max(0) as usize;
                let rest = &message.bytes[message.sent..];
                let part = &rest[..rest.len().min(allowed).min(self.frame_bytes)];
                if part.is_empty() || stuck.contains(&message.stream) {
                    stuck.push(message.stream);
                    return true;
                }
                let last = message.end == End::Last && part.len() == rest.len();
                let header = FrameHeader {
                    payload_bytes: part.len(),
                    kind: kind::DATA,
                    flags: if last { flag::END_STREAM } else { 0 },
                    stream: message.stream,
                };
                header.write(&mut self.out);
                self.out.extend_from_slice(part);
                message.sent += part.len();
                call.window -= part.len() as i64;
                self.send_window -= part.len() as i64;
            }
            call.blocked -= 1;
            if message.end == End::Last {
                call.sending = false;
            }
            false
        });
        self.blocked = blocked;
    }

    /// Closes both directions of a call. It fails with `status` unless it already has an outcome.
    pub(crate) fn abort(&mut self, stream: u32, status: Status) {
        if let Some(call) = self.calls.get_mut(&stream)
            && std::mem::take(&mut call.sending)
            && call.outcome.is_some()
        {
            return self.release_slot();
        }
        self.finish(stream, Err(status));
    }

    /// Fails future calls and those with a stream ID above `last`, as GOAWAY requires.
    pub(crate) fn fail_calls_above(&mut self, last: u32, status: &Status) {
        self.closed.get_or_insert_with(|| status.clone());
        let lost: Vec<u32> = self.calls.keys().copied().filter(|stream| *stream > last).collect();
        for stream in lost {
            self.abort(stream, status.clone());
        }
        self.wake_waiting();
    }

    /// Wakes all callers that wait for a stream, after the limit changed or the connection closed.
    pub(crate) fn wake_waiting(&mut self) {
        self.waiting.drain(..).for_each(Waker::wake);
    }

    /// Records the outcome of a call that the server has ended, and wakes its caller.
    pub(crate) fn finish(&mut self, stream: u32, outcome: Result<(), Status>) {
        let Some(call) = self.calls.get_mut(&stream) else { return };
        if call.outcome.is_some() {
            return;
        }
        call.outcome = Some(outcome);
        if let Some((waker, _)) = call.waker.take() {
            waker.wake();
        }
        if !call.sending {
            self.release_slot();
        }
    }

    /// Counts a stream as closed, and wakes one caller that waits for a stream.
    fn release_slot(&mut self) {
        self.open -= 1;
        if let Some(waker) = self.waiting.pop_front() {
            waker.wake();
        }
    }
}

fn write_message(out: &mut Vec<u8>, message: &impl Message, message_bytes: usize) {
    out.push(0);
    out.extend_from_slice(&(message_bytes as u32).to_be_bytes());
    message.encode(out).expect("a Vec grows as needed");
}
