//! Reads a large request once the budget has room for it. Until then, flow control stops its client.

use std::sync::Arc;

use axum::http::Request;
use bytes::Bytes;
use etcd_budget::{Pool, Reservation};
use etcd_grpc::decoder;
use etcd_proto::grpc_framing::MessageCounter;
use etcd_transport::Connection;
use futures_util::future::{BoxFuture, pending};
use futures_util::stream::try_unfold;
use http_body::Frame;
use http_body_util::{BodyExt as _, StreamBody};
use parking_lot::Mutex;
use tonic::Status;
use tonic::body::Body;

use crate::Error;
use crate::admission::accounting::{Admission, SMALL_BYTES};
use crate::call::caller::Caller;

/// The memory of a request. The caller keeps it for as long as the decoded message.
pub(crate) type RequestMemory = Arc<Mutex<Option<Reservation>>>;

/// The most bytes that a message of length `len` takes in the decoder.
pub(crate) fn decoded_bytes(is_compressed: bool, len: usize, limit: usize) -> usize {
    match is_compressed {
        // The decoder rejects it at once.
        _ if len > limit => 0,
        // Deflate shrinks data about a thousandfold at most.
        true => len.saturating_mul(1024).min(limit),
        false => len,
    }
}

/// Reads a request of one message.
///
/// # Errors
/// The response to a request that is refused.
pub(crate) async fn read<M: Send + 'static>(
    admission: &Arc<Admission>,
    mut request: Request<Body>,
    decode: fn(Bytes) -> Result<M, Status>,
) -> Result<(Caller, M, Option<RequestMemory>), axum::http::Response<Body>> {
    let memory = RequestMemory::default();
    // The JSON gateway counts its requests itself.
    if request.extensions().get::<Connection>().is_some() {
        let caller = Caller::peek(&request);
        request = request.map(|body| Upload::wrap(body, admission, caller, &memory));
    }
    let mut first = Some(memory.clone());
    let decode = move |message: Bytes| {
        // A compressed request has reserved more than its real size.
        if let Some(memory) = first.take()
            && let Some(memory) = &mut *memory.lock()
        {
            memory.resize(message.len().min(memory.bytes()));
        }
        decode(message)
    };
    let (caller, message) =
        Caller::split(decoder::one(request, admission.limits.max_message_bytes(), decode).await?);
    Ok((caller, message, Some(memory)))
}

/// The body of a request, which waits for memory as soon as the length of its message has arrived.
struct Upload {
    body: Body,
    admission: Arc<Admission>,
    caller: Caller,
    counter: MessageCounter,
    memory: RequestMemory,
    /// Completes if the client stalls with a reservation, and must make way.
    stall: BoxFuture<'static, etcd_budget::Error>,
    /// The bytes that have arrived since `stall` was started.
    received: usize,
}

impl Upload {
    fn wrap(
        body: Body,
        admission: &Arc<Admission>,
        caller: Caller,
        memory: &RequestMemory,
    ) -> Body {
        let upload = Box::new(Upload {
            body,
            admission: admission.clone(),
            caller,
            counter: MessageCounter::default(),
            memory: memory.clone(),
            stall: Box::pin(pending()),
            received: 0,
        });
        let next = async |mut upload: Box<Upload>| {
            Ok::<_, Status>(upload.next().await?.map(|frame| (frame, upload)))
        };
        Body::new(StreamBody::new(try_unfold(upload, next)))
    }

    async fn next(&mut self) -> Result<Option<Frame<Bytes>>, Status> {
        let frame = tokio::select! {
            biased;
            frame = self.body.frame() => frame.transpose()?,
            error = &mut self.stall => return Err(Error::from(error).into()),
        };
        let Some(data) = frame.as_ref().and_then(Frame::data_ref) else { return Ok(frame) };
        let (mut bytes, mut sent, limit) = (0, 0, self.admission.limits.max_message_bytes());
        self.counter.visit(data, |is_compressed, len| {
            (bytes, sent) = (bytes.max(decoded_bytes(is_compressed, len, limit)), sent.max(len));
        });
        self.received += data.len();
        if bytes > SMALL_BYTES {
            Box::pin(self.reserve(bytes, sent)).await?;
        }
        if bytes > SMALL_BYTES || self.received >= SMALL_BYTES {
            self.restart_stall();
        }
        Ok(frame)
    }

    /// Waits for the memory of a message that has `sent` bytes on the wire.
    async fn reserve(&mut self, bytes: usize, sent: usize) -> Result<(), Error> {
        let (budget, client) = (self.admission.budget(), self.admission.client(&self.caller));
        let earlier = self.memory.lock().take();
        let mut memory =
            earlier.unwrap_or_else(|| budget.reservation(Pool::Requests, client.clone()));
        // The decoder also buffers the messages that a client sends after the first.
        let unread = memory.bytes() + sent.min(budget.stream_window_bytes() + self.received);
        if memory.wait_for_request(bytes.max(memory.bytes()), unread).await.is_err() {
            self.body = Body::empty();
            return Err(budget.refuse(Pool::UnreadRequests, &client).await.into());
        }
        *self.memory.lock() = Some(memory);
        Ok(())
    }

    /// Restarts the stall timeout. It applies to each part of a request, because a busy member may
    /// take long to read the whole request even from a fast client.
    fn restart_stall(&mut self) {
        self.received = 0;
        if let Some(memory) = &*self.memory.lock() {
            self.stall = Box::pin(memory.stall_timeout());
        }
    }
}
