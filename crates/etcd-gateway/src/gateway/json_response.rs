//! The messages of a gRPC response as chunks of JSON.
//!
//! etcd sends a message as one chunk or one WebSocket frame, and some clients parse each of those by itself.

use std::{io, iter};

use axum::body::Body;
use bytes::{Buf as _, Bytes, BytesMut};
use etcd_budget::{Budget, Client, Counted, Pool, Reservation};
use etcd_proto::grpc_framing::PREFIX_BYTES;
use futures_util::{StreamExt as _, stream};
use prost_reflect::MethodDescriptor;
use tonic::Code;

use crate::gateway::error::GatewayError;
use crate::gateway::grpc_call::{CallResponse, Next};
use crate::json::printer::JsonPrinter;

/// A shorter message needs no reservation: its call is counted.
const SMALL_BYTES: usize = 32 << 10;
/// A unary response is one chunk only below this length, and while there is memory to spare.
const WHOLE_UNARY_BYTES: usize = 4 << 20;
/// The newline of a longer line is a chunk of its own, as in etcd, where Go's HTTP server buffers this much. Those
/// bytes make a buffering nginx pass the line on.
const GO_BUFFER_BYTES: usize = 2048;
/// How much longer than a message its JSON is assumed to be.
const JSON_FACTOR: usize = 3;
/// How much of a frame is printed at a time. hyper queues 16 chunks for an HTTP/1 client that does not read.
const MAX_PRINTED_BYTES: usize = 8 << 10;
/// The task yields after this many such parts, since printing delays the other clients of its thread.
const PARTS_PER_YIELD: usize = 8;

pub(crate) struct JsonResponse {
    pub(crate) call: CallResponse,
    method: MethodDescriptor,
    budget: Budget,
    client: Client,
    /// What is left of the last frame of the call.
    frame: Bytes,
    input: BytesMut,
    /// Set in the middle of a message.
    printer: Option<JsonPrinter>,
    printed_parts: usize,
}

/// Text that keeps its reservation until it is sent.
type Chunk = Counted<Vec<u8>, Option<Reservation>>;

impl JsonResponse {
    pub(crate) fn new(
        call: CallResponse,
        method: MethodDescriptor,
        budget: Budget,
        client: Client,
    ) -> JsonResponse {
        let (frame, input) = Default::default();
        JsonResponse { call, method, budget, client, frame, input, printer: None, printed_parts: 0 }
    }

    /// Whether the last chunk has left its message unfinished.
    pub(crate) fn is_in_message(&self) -> bool {
        self.printer.is_some()
    }

    /// The next chunk; `None` at the end. In a stream, each message is a line.
    pub(crate) async fn next(&mut self) -> Result<Option<Bytes>, GatewayError> {
        let (mut chunk, mut is_whole) = (Chunk::default(), false);
        loop {
            if self.printer.is_none() && self.input.len() >= PREFIX_BYTES {
                let len = self.start_message(&mut chunk.data);
                if len >= SMALL_BYTES {
                    // Boxed, since the future of every idle stream would have room for it.
                    chunk.memory = Box::pin(self.reserve(len)).await;
                }
                is_whole = len < SMALL_BYTES || chunk.memory.is_some();
            }
            if let Some(printer) = &mut self.printer {
                let printed = printer.print(&mut self.input, &mut chunk.data);
                if printed.map_err(|reason| GatewayError::new(Code::Internal, reason))? {
                    self.end_message(&mut chunk.data);
                    if let Some(memory) = &mut chunk.memory {
                        chunk.data.shrink_to_fit();
                        memory.resize(chunk.data.len());
                    }
                    return Ok(Some(Bytes::from_owner(chunk)));
                }
                self.printed_parts += 1;
                if self.printed_parts.is_multiple_of(PARTS_PER_YIELD) {
                    tokio::task::yield_now().await;
                }
                if !is_whole && !chunk.data.is_empty() {
                    chunk.data.shrink_to_fit();
                    return Ok(Some(chunk.data.into()));
                }
            }
            if self.frame.is_empty() {
                self.frame = match self.call.next().await {
                    Next::Data(data) => data,
                    Next::End(status) => return status.map(|()| None),
                };
            }
            self.input
                .extend_from_slice(&self.frame.split_to(self.frame.len().min(MAX_PRINTED_BYTES)));
        }
    }

    /// Returns the length of the message.
    fn start_message(&mut self, text: &mut Vec<u8>) -> usize {
        self.input.advance(1);
        let len = self.input.get_u32() as usize;
        if self.method.is_server_streaming() {
            text.extend_from_slice(b"{\"result\":");
        }
        self.printer = Some(JsonPrinter::new(self.method.output(), len, text));
        len
    }

    /// Reserves the memory to print a message whole; `None` if it must be sent in parts. A message of a stream
    /// waits for its memory, because a client may silently drop one that comes in parts.
    async fn reserve(&mut self, len: usize) -> Option<Reservation> {
        let mut memory = self.budget.reservation(Pool::Json, self.client.clone());
        let bytes = JSON_FACTOR * len;
        if !self.method.is_server_streaming() {
            return (len < WHOLE_UNARY_BYTES && memory.try_spare(bytes)).then_some(memory);
        }
        self.budget.check_whole(&self.client, bytes).ok()?;
        Some(memory.wait_for(bytes).await)
    }

    fn end_message(&mut self, text: &mut Vec<u8>) {
        self.printer = None;
        if self.input.is_empty() {
            // An idle stream keeps no buffer.
            self.input = BytesMut::new();
        }
        if self.method.is_server_streaming() {
            text.extend_from_slice(b"}\n");
        }
    }

    /// The body with `first` and all further chunks. An error is the last line of a stream. In the
    /// middle of a message it aborts the response.
    pub(crate) fn into_body(self, first: Bytes) -> Body {
        let rest = stream::unfold(Some(self), async |response| {
            let mut response = response?;
            Some(match response.next().await {
                Ok(chunk) => (Ok(chunk?), Some(response)),
                Err(_) if response.is_in_message() => {
                    (Err(io::Error::other("the call failed")), None)
                }
                Err(error) => (Ok(error.line().into()), None),
            })
        });
        let chunks = stream::iter([Ok(first)]).chain(rest);
        Body::from_stream(chunks.flat_map(|mut chunk| {
            let newline = chunk.as_mut().ok().and_then(split_off_newline);
            stream::iter(iter::once(chunk).chain(newline.map(Ok)))
        }))
    }
}

/// Takes the newline from the end of a long chunk.
fn split_off_newline(chunk: &mut Bytes) -> Option<Bytes> {
    (chunk.len() > GO_BUFFER_BYTES && chunk.ends_with(b"\n")).then(|| {
        chunk.truncate(chunk.len() - 1);
        Bytes::from_static(b"\n")
    })
}
