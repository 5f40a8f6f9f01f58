//! Counts a large request against the budget as soon as its length has arrived.
//!
//! A request that does not fit is refused and not queued: while it waited unread, it would fill the
//! flow-control window of its connection, and so block the requests that it waits for.

use std::pin::Pin;
use std::sync::{Arc, Mutex, OnceLock};
use std::task::{Context, Poll, ready};

use axum::body::HttpBody;
use axum::http::Request;
use bytes::Bytes;
use etcd_budget::{Budget, Client, Pool, Reservation};
use etcd_grpc::decoder;
use etcd_proto::grpc_framing::MessageCounter;
use etcd_transport::Connection;
use futures_util::future::BoxFuture;
use http_body::Frame;
use tonic::Status;
use tonic::body::Body;

use crate::Error;
use crate::admission::accounting::{Admission, SMALL_BYTES};
use crate::call::caller::Caller;

/// The memory of a request. The caller keeps it for as long as the decoded message.
pub(crate) type RequestMemory = Arc<OnceLock<Mutex<Reservation>>>;

/// Frees what a compressed request has reserved beyond its real size.
fn shrink(memory: &RequestMemory, bytes: usize) {
    if let Some(Ok(mut reserved)) = memory.get().map(Mutex::lock)
        && bytes < reserved.bytes()
    {
        reserved.resize(bytes);
    }
}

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

/// The status of a request for which `pool` has no room. It is ready after the delay of a refusal.
pub(crate) fn refusal(budget: Budget, pool: Pool, client: Client) -> BoxFuture<'static, Status> {
    Box::pin(async move { Error::from(budget.refuse(pool, &client).await).into() })
}

/// Reads a request of one message.
///
/// # Errors
/// The response to a request that is refused.
pub(crate) async fn read<M: Send + 'static>(
    admission: &Arc<Admission>,
    request: Request<Body>,
    decode: fn(Bytes) -> Result<M, Status>,
) -> Result<(Caller, M, Option<RequestMemory>), axum::http::Response<Body>> {
    let (request, memory) = admit(admission, request);
    let mut first = Some(memory.clone());
    let decode = move |message: Bytes| {
        first.take().inspect(|memory| shrink(memory, message.len()));
        decode(message)
    };
    let (caller, message) =
        Caller::split(decoder::one(request, admission.limits.max_message_bytes(), decode).await?);
    Ok((caller, message, Some(memory)))
}

fn admit<B>(admission: &Arc<Admission>, request: Request<B>) -> (Request<Body>, RequestMemory)
where
    B: HttpBody<Data = Bytes> + Send + 'static,
    B::Error: Into<axum::BoxError>,
{
    let (request, memory) = (request.map(Body::new), RequestMemory::default());
    // The JSON gateway counts its requests itself.
    if request.extensions().get::<Connection>().is_none() {
        return (request, memory);
    }
    let caller = Caller::peek(&request);
    let request = request.map(|body| {
        Body::new(AdmittedBody {
            body: Some(body),
            admission: admission.clone(),
            caller,
            client: None,
            counter: MessageCounter::default(),
            received: 0,
            memory: memory.clone(),
            failure: None,
        })
    });
    (request, memory)
}

struct AdmittedBody {
    /// `None` once it is refused, which discards what else arrives.
    body: Option<Body>,
    admission: Arc<Admission>,
    caller: Caller,
    /// The caller with its user, once a large request is admitted.
    client: Option<Client>,
    counter: MessageCounter,
    /// The bytes that have arrived since the time limit was started.
    received: usize,
    memory: RequestMemory,
    /// The delay of a refusal, or the time limit of an admitted request.
    failure: Option<BoxFuture<'static, Status>>,
}

impl AdmittedBody {
    /// The limit is for each part, as a busy member may take long for the whole.
    fn start_time_limit(&mut self) {
        let Some(client) = self.client.clone() else { return };
        let budget = self.admission.budget().clone();
        self.received = 0;
        self.failure = Some(Box::pin(async move {
            budget.clone().stall_timeout().await;
            budget.report("stalled-client", &client);
            Error::Timeout.into()
        }));
    }

    fn inspect(&mut self, data: &[u8]) {
        self.received += data.len();
        if self.received >= SMALL_BYTES {
            self.start_time_limit();
        }
        let (mut bytes, limit) = (0, self.admission.limits.max_message_bytes());
        self.counter.visit(data, |is_compressed, len| {
            bytes = bytes.max(decoded_bytes(is_compressed, len, limit));
        });
        if bytes <= SMALL_BYTES {
            return;
        }
        let (budget, client) =
            (self.admission.budget().clone(), self.admission.client(&self.caller));
        let new = || Mutex::new(budget.reservation(Pool::Requests, client.clone()));
        // The decoder also buffers the messages that a client sends after the first.
        let is_admitted = self
            .memory
            .get_or_init(new)
            .lock()
            .is_ok_and(|mut memory| bytes <= memory.bytes() || memory.try_resize(bytes));
        if is_admitted {
            self.client = Some(client);
            self.start_time_limit();
        } else {
            self.body = None;
            self.failure = Some(refusal(budget, Pool::Requests, client));
        }
    }
}

impl HttpBody for AdmittedBody {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        if let Some(body) = &mut self.body
            && let Poll::Ready(frame) = Pin::new(body).poll_frame(cx)
        {
            if let Some(Ok(frame)) = &frame
                && let Some(data) = frame.data_ref()
            {
                self.inspect(data);
            }
            if self.body.is_some() {
                return Poll::Ready(frame);
            }
        }
        let Some(failure) = &mut self.failure else { return Poll::Pending };
        let status = ready!(failure.as_mut().poll(cx));
        (self.body, self.failure) = (Some(Body::empty()), None);
        Poll::Ready(Some(Err(status)))
    }
}
