//! A low-level gRPC client that can send arbitrary bytes and malformed or incomplete calls.

use crate::wait::PATIENCE;
use bytes::{BufMut, Bytes, BytesMut};
use http::{HeaderMap, HeaderName, HeaderValue, Method, Request, Response, StatusCode};
use http_body_util::BodyExt;
use hyper::body::{Body, Frame, Incoming};
use hyper::client::conn::http2::{self, SendRequest};
use hyper_util::rt::{TokioExecutor, TokioIo};
use std::collections::VecDeque;
use std::convert::Infallible;
use std::fmt;
use std::io;
use std::pin::Pin;
use std::sync::mpsc::{self, Sender};
use std::task::{Context, Poll};
use tokio::net::TcpStream;
use tokio::runtime::{Builder, Handle, Runtime};
use tokio::task::JoinHandle;
use tonic::Code;

/// An HTTP/2 connection to one member.
pub struct RawClient {
    runtime: Runtime,
    sender: SendRequest<RequestBody>,
    address: String,
}

/// A builder for a call, which may be malformed.
#[derive(Debug, Clone)]
pub struct Call {
    method: Method,
    path: String,
    headers: HeaderMap,
    chunks: VecDeque<Bytes>,
    ending: Ending,
}

/// What follows the last chunk of a request body.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Ending {
    /// The client half-closes the stream.
    Finished,
    /// The stream stays open forever.
    LeftOpen,
}

/// The result of a call.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Outcome {
    /// Status OK, with the response messages.
    Ok(Vec<Bytes>),
    /// An error status.
    Error(Code, String),
    /// An HTTP error without a gRPC status.
    Http(StatusCode),
    /// The stream or the connection ended without a status.
    Broken,
    /// The call timed out.
    Timeout,
}

impl fmt::Display for Outcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Outcome::Ok(_) => f.write_str("OK"),
            // Go's protobuf library has a space or a no-break space here, depending on the build.
            Outcome::Error(code, text) => write!(f, "{code:?}: {}", text.replace('\u{a0}', " ")),
            Outcome::Http(status) => write!(f, "HTTP {}", status.as_u16()),
            Outcome::Broken => f.write_str("broken"),
            Outcome::Timeout => f.write_str("silence"),
        }
    }
}

impl Call {
    /// Creates a call without messages for a method such as `KV/Range`.
    pub fn new(method: &str) -> Call {
        let prefix = if method.starts_with('/') { "" } else { "/etcdserverpb." };
        let mut headers = HeaderMap::new();
        headers.insert("content-type", HeaderValue::from_static("application/grpc"));
        headers.insert("te", HeaderValue::from_static("trailers"));
        Call {
            method: Method::POST,
            path: format!("{prefix}{method}"),
            headers,
            chunks: VecDeque::new(),
            ending: Ending::Finished,
        }
    }

    /// Appends a message in a valid gRPC frame.
    #[must_use]
    pub fn message(self, message: &[u8]) -> Call {
        let length = u32::try_from(message.len()).expect("a message is small");
        self.frame(0, length, message)
    }

    /// Appends a frame whose flag and length may be wrong.
    #[must_use]
    pub fn frame(mut self, flag: u8, length: u32, content: &[u8]) -> Call {
        let mut frame = BytesMut::with_capacity(5 + content.len());
        frame.put_u8(flag);
        frame.put_u32(length);
        frame.put_slice(content);
        self.chunks.push_back(frame.freeze());
        self
    }

    /// Appends bytes without framing.
    #[must_use]
    pub fn bytes(mut self, bytes: &[u8]) -> Call {
        self.chunks.push_back(Bytes::copy_from_slice(bytes));
        self
    }

    /// Sets a header, replacing any earlier value.
    ///
    /// # Panics
    ///
    /// When the name or the value is invalid in HTTP.
    #[must_use]
    pub fn header(mut self, name: &'static str, value: &[u8]) -> Call {
        let value = HeaderValue::from_bytes(value).expect("a header value");
        self.headers.insert(HeaderName::from_static(name), value);
        self
    }

    /// Removes a header.
    #[must_use]
    pub fn without(mut self, name: &str) -> Call {
        self.headers.remove(name);
        self
    }

    /// Sets the HTTP method. The default is POST.
    #[must_use]
    pub fn method(self, method: Method) -> Call {
        Call { method, ..self }
    }

    /// Leaves the request stream open forever.
    #[must_use]
    pub fn unfinished(self) -> Call {
        Call { ending: Ending::LeftOpen, ..self }
    }
}

/// A call in flight. Dropping it resets its stream if the request is finished.
pub struct PendingCall {
    task: JoinHandle<Outcome>,
    runtime: Handle,
}

impl PendingCall {
    /// Waits for the outcome.
    pub fn wait(mut self) -> Outcome {
        let ended = self.runtime.block_on(&mut self.task);
        ended.expect("a call does not panic and is only dropped by its owner")
    }

    /// Whether the call is still pending.
    pub fn is_pending(&self) -> bool {
        !self.task.is_finished()
    }
}

impl Drop for PendingCall {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl RawClient {
    /// Connects to the member at `url`.
    ///
    /// # Panics
    ///
    /// When the connection fails.
    pub fn connect(url: &str) -> RawClient {
        RawClient::connect_by(url, |socket| socket.set_nodelay(true), None)
    }

    /// Connects with a window that allows for many small responses. The HTTP library ends a connection once
    /// the overhead of unread small frames is half of its window, which a pause of the test can cause.
    ///
    /// # Panics
    ///
    /// When the connection fails.
    pub fn connect_with_large_window(url: &str) -> RawClient {
        const WINDOW_BYTES: u32 = 256 << 20;
        RawClient::connect_by(url, |socket| socket.set_nodelay(true), Some(WINDOW_BYTES))
    }

    /// Connects to the member at `url`. Dropping the client sends a TCP reset, as when the client's
    /// machine has lost the connection's state.
    ///
    /// # Panics
    ///
    /// When the connection fails.
    pub fn connect_to_be_reset(url: &str) -> RawClient {
        RawClient::connect_by(url, TcpStream::set_zero_linger, None)
    }

    fn connect_by(
        url: &str,
        prepare: fn(&TcpStream) -> io::Result<()>,
        window_bytes: Option<u32>,
    ) -> RawClient {
        let address = url.strip_prefix("http://").expect("a URL without TLS").to_owned();
        let mut builder = Builder::new_multi_thread();
        let runtime = builder.worker_threads(1).enable_all().build().expect("a runtime");
        let sender = runtime.block_on(async {
            let socket = TcpStream::connect(&address).await.expect("a member listens");
            prepare(&socket).expect("a socket");
            let mut builder = http2::Builder::new(TokioExecutor::new());
            builder.max_concurrent_reset_streams(1 << 16).max_send_buf_size(4 << 20);
            builder.initial_connection_window_size(window_bytes);
            let connected = builder.handshake(TokioIo::new(socket)).await;
            let (sender, connection) = connected.expect("HTTP/2");
            tokio::spawn(connection);
            sender
        });
        RawClient { runtime, sender, address }
    }

    /// Suspends all I/O until the returned sender is dropped, like a client that got SIGSTOP.
    #[must_use]
    pub fn freeze(&self) -> Sender<()> {
        let (thaw, thawed) = mpsc::channel();
        // The task blocks the runtime's only worker thread.
        self.runtime.spawn(async move {
            let _ = thawed.recv();
        });
        thaw
    }

    /// Sends one message and waits for the outcome.
    pub fn call(&self, method: &str, message: &[u8]) -> Outcome {
        self.send(Call::new(method).message(message))
    }

    /// Sends a call and waits for the outcome.
    pub fn send(&self, call: Call) -> Outcome {
        self.runtime.block_on(self.outcome(call))
    }

    /// Sends a call without waiting.
    pub fn open(&self, call: Call) -> PendingCall {
        PendingCall {
            task: self.runtime.spawn(self.outcome(call)),
            runtime: self.runtime.handle().clone(),
        }
    }

    /// Sends a call, and returns the headers of its response and then each frame as it has arrived.
    /// Returns `None`, or ends the frames, if the stream is reset.
    pub fn frames(&self, call: Call) -> Option<(HeaderMap, impl Iterator<Item = Frame<Bytes>>)> {
        let (head, mut body) = self.wait(self.request(call))?.into_parts();
        Some((head.headers, std::iter::from_fn(move || self.wait(body.frame())?.ok())))
    }

    fn wait<T>(&self, future: impl Future<Output = T>) -> T {
        let limited = async { tokio::time::timeout(PATIENCE, future).await };
        self.runtime.block_on(limited).expect("the member sends something")
    }

    fn request(&self, call: Call) -> impl Future<Output = Option<Response<Incoming>>> + use<> {
        let mut sender = self.sender.clone();
        let uri = format!("http://{}{}", self.address, call.path);
        let body = RequestBody { chunks: call.chunks, ending: call.ending };
        let request = Request::builder().method(call.method).uri(uri).body(body);
        let mut request = request.expect("a request");
        *request.headers_mut() = call.headers;
        async move {
            sender.ready().await.ok()?;
            sender.send_request(request).await.ok()
        }
    }

    fn outcome(&self, call: Call) -> impl Future<Output = Outcome> + Send + 'static {
        let request = self.request(call);
        async move {
            let response = async { read(request.await?).await };
            match tokio::time::timeout(PATIENCE, response).await {
                Ok(outcome) => outcome.unwrap_or(Outcome::Broken),
                Err(_) => Outcome::Timeout,
            }
        }
    }
}

/// Reads a response. Returns `None` if the stream breaks.
async fn read(response: Response<Incoming>) -> Option<Outcome> {
    let (head, body) = response.into_parts();
    if let Some(outcome) = status(&head.headers) {
        return Some(outcome);
    }
    if head.status != StatusCode::OK {
        return Some(Outcome::Http(head.status));
    }
    let body = body.collect().await.ok()?;
    let trailers = body.trailers().cloned().unwrap_or_default();
    let outcome = status(&trailers)?;
    if outcome != Outcome::Ok(Vec::new()) {
        return Some(outcome);
    }
    let mut bytes = body.to_bytes();
    let mut messages = Vec::new();
    while bytes.len() >= 5 {
        let head = bytes.split_to(5);
        let length = u32::from_be_bytes([head[1], head[2], head[3], head[4]]);
        messages.push(bytes.split_to(length as usize));
    }
    Some(Outcome::Ok(messages))
}

/// The status in headers or trailers.
fn status(headers: &HeaderMap) -> Option<Outcome> {
    let status = tonic::Status::from_header_map(headers)?;
    Some(match status.code() {
        Code::Ok => Outcome::Ok(Vec::new()),
        code => Outcome::Error(code, status.message().to_owned()),
    })
}

struct RequestBody {
    chunks: VecDeque<Bytes>,
    ending: Ending,
}

impl Body for RequestBody {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        _: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        match (self.chunks.pop_front(), self.ending) {
            (Some(chunk), _) => Poll::Ready(Some(Ok(Frame::data(chunk)))),
            (None, Ending::Finished) => Poll::Ready(None),
            (None, Ending::LeftOpen) => Poll::Pending,
        }
    }
}
