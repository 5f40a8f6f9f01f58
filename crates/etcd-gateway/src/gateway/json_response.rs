//! The messages of a gRPC response as chunks of JSON.

use std::io;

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

/// A message up to this length is always one chunk.
const SMALL_BYTES: usize = 32 << 10;
/// A message up to this length is one chunk while there is memory to spare, as some clients parse
/// each chunk by itself. Not so in a snapshot, whose many chunks would fill the send buffer.
const WHOLE_BYTES: usize = 4 << 20;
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
                is_whole = self.start_message(&mut chunk);
            }
            if let Some(printer) = &mut self.printer {
                let printed = printer.print(&mut self.input, &mut chunk.data);
                if printed.map_err(|reason| GatewayError::new(Code::Internal, reason))? {
                    self.end_message(&mut chunk.data);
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

    /// Returns whether the message becomes one chunk.
    fn start_message(&mut self, chunk: &mut Chunk) -> bool {
        self.input.advance(1);
        let len = self.input.get_u32() as usize;
        if self.method.is_server_streaming() {
            chunk.data.extend_from_slice(b"{\"result\":");
        }
        self.printer = Some(JsonPrinter::new(self.method.output(), len, &mut chunk.data));
        if (SMALL_BYTES..WHOLE_BYTES).contains(&len) && self.method.name() != "Snapshot" {
            let mut memory = self.budget.reservation(Pool::Lists, self.client.clone());
            chunk.memory = memory.try_spare(JSON_FACTOR * len).then_some(memory);
        }
        len < SMALL_BYTES || chunk.memory.is_some()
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
        Body::from_stream(stream::iter([Ok(first)]).chain(rest))
    }
}
