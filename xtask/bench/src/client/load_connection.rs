//! A gRPC connection with a low CPU cost: one task reads and writes for all callers.
//!
//! On a small machine the load generator competes with the servers for CPU, which hides the
//! difference between two servers. Therefore one write carries many requests, one read completes
//! many calls, and responses are not decoded.

use std::future::poll_fn;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::{Arc, Weak};
use std::task::{Context, Poll, Waker};

use anyhow::{Context as _, Result, ensure};
use parking_lot::Mutex;
use prost::Message;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tonic::Status;

use crate::client::grpc_messages::UnaryResponse;
use crate::client::request_headers::Method;
use crate::client::streams::{Awaited, End, Streams};
use crate::client::tonic_connection::dial;

/// The size of the read buffer.
const READ_BYTES: usize = 64 << 10;

/// A connection; clones share it. It closes when all clones and all calls have been dropped.
#[derive(Clone)]
pub(crate) struct LoadConnection {
    shared: Arc<Shared>,
}

struct Shared {
    state: Mutex<State>,
}

impl Drop for Shared {
    fn drop(&mut self) {
        // Wakes the driver task so that it exits.
        self.state.get_mut().wake_task();
    }
}

struct State {
    streams: Streams,
    /// Wakes the task that reads and writes.
    task: Option<Waker>,
    /// Whether the task has been woken and has not run yet.
    woken: bool,
}

impl State {
    fn wake_task(&mut self) {
        if !self.woken
            && let Some(task) = &self.task
        {
            self.woken = true;
            task.wake_by_ref();
        }
    }
}

impl LoadConnection {
    /// Connects and waits for the server's SETTINGS. Spawns the driver on the caller's runtime.
    pub(crate) async fn open(address: SocketAddr) -> Result<LoadConnection> {
        LoadConnection::over(dial(address).await?, address).await
    }

    /// Like [`LoadConnection::open`], over a stream that is connected to `address`, such as one with TLS.
    pub(crate) async fn over(
        socket: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
        address: SocketAddr,
    ) -> Result<LoadConnection> {
        let streams = Streams::new(address.to_string());
        let state = Mutex::new(State { streams, task: None, woken: false });
        let shared = Arc::new(Shared { state });
        let mut driver = Driver {
            socket,
            shared: Arc::downgrade(&shared),
            buffer: vec![0; READ_BYTES].into(),
            filled: 0,
            out: Vec::new(),
            written: 0,
        };
        poll_fn(|context| match driver.poll(context) {
            Poll::Ready(outcome) => Poll::Ready(outcome),
            Poll::Pending if shared.state.lock().streams.settings_received => Poll::Ready(Ok(())),
            Poll::Pending => Poll::Pending,
        })
        .await?;
        tokio::spawn(async move { driver.run().await });
        Ok(LoadConnection { shared })
    }

    /// Sends this token of a login with each later request.
    pub(crate) fn with_token(self, token: String) -> LoadConnection {
        self.shared.state.lock().streams.requests.token = Some(token);
        self
    }

    /// Opens `count` connections, round-robin over the addresses.
    pub(crate) async fn open_many(
        addresses: &[SocketAddr],
        count: usize,
    ) -> Result<Vec<LoadConnection>> {
        let mut connections = Vec::with_capacity(count);
        for address in addresses.iter().cycle().take(count) {
            connections.push(LoadConnection::open(*address).await?);
        }
        Ok(connections)
    }

    /// Starts a call, which may stream in both directions.
    pub(crate) async fn call(&self, method: Method) -> Result<Call, Status> {
        let begin = |context: &mut Context<'_>| {
            let mut state = self.shared.state.lock();
            match state.streams.start_call(method, context.waker()).transpose() {
                Some(stream) => Poll::Ready(stream),
                None => Poll::Pending,
            }
        };
        let stream = poll_fn(begin).await?;
        Ok(Call { connection: self.clone(), stream })
    }

    /// Makes a unary call and returns the encoded response.
    pub(crate) async fn unary(
        &self,
        method: Method,
        message: &impl Message,
    ) -> Result<UnaryResponse, Status> {
        let call = self.call(method).await?;
        call.send(message, End::Last);
        let mut bytes = Vec::new();
        call.receive(&mut bytes, Awaited::End).await?;
        UnaryResponse::new(bytes)
    }
}

/// A call in flight. Dropping it before it has ended cancels it.
pub(crate) struct Call {
    connection: LoadConnection,
    stream: u32,
}

impl Call {
    pub(crate) fn send(&self, message: &impl Message, end: End) {
        let mut state = self.connection.shared.state.lock();
        state.streams.send(self.stream, message, end);
        state.wake_task();
    }

    /// Waits, then replaces `bytes` with the data received since the last time: length-prefixed
    /// messages, of which the last may be incomplete. Returns [`End::Last`] when the call has
    /// ended.
    pub(crate) async fn receive(
        &self,
        bytes: &mut Vec<u8>,
        awaited: Awaited,
    ) -> Result<End, Status> {
        bytes.clear();
        poll_fn(|context| {
            let mut state = self.connection.shared.state.lock();
            match state.streams.take_received(self.stream, bytes, awaited, context.waker()) {
                Some(outcome) => Poll::Ready(outcome),
                None => Poll::Pending,
            }
        })
        .await
    }
}

impl Drop for Call {
    fn drop(&mut self) {
        let mut state = self.connection.shared.state.lock();
        state.streams.drop_call(self.stream);
        if !state.streams.out.is_empty() {
            state.wake_task();
        }
    }
}

/// The task that reads from and writes to the socket.
struct Driver<S> {
    socket: S,
    shared: Weak<Shared>,
    buffer: Box<[u8]>,
    /// The length of the incomplete frame at the start of `buffer`.
    filled: usize,
    out: Vec<u8>,
    written: usize,
}

impl<S: AsyncRead + AsyncWrite + Unpin> Driver<S> {
    async fn run(mut self) {
        let outcome = poll_fn(|context| self.poll(context)).await;
        if let (Err(error), Some(shared)) = (outcome, self.shared.upgrade()) {
            let status = Status::unavailable(format!("the connection is lost: {error:#}"));
            shared.state.lock().streams.close(status);
        }
    }

    /// Returns `Ready(Ok)` when all handles have been dropped, and `Ready(Err)` if the connection
    /// fails.
    fn poll(&mut self, context: &mut Context<'_>) -> Poll<Result<()>> {
        let Some(shared) = self.shared.upgrade() else { return Poll::Ready(Ok(())) };
        {
            let mut state = shared.state.lock();
            state.woken = false;
            if !state.task.as_ref().is_some_and(|task| task.will_wake(context.waker())) {
                state.task = Some(context.waker().clone());
            }
        }
        let received = match self.read(&shared, context) {
            Ok(received) => received,
            Err(error) => return Poll::Ready(Err(error)),
        };
        match received {
            // Yields to the callers that got a response, so that their next requests share a write.
            Received::Frames => {
                let mut state = shared.state.lock();
                if !state.streams.out.is_empty() || !self.out.is_empty() {
                    state.wake_task();
                }
                Poll::Pending
            }
            Received::Nothing => match self.write(&shared, context) {
                Ok(()) => Poll::Pending,
                Err(error) => Poll::Ready(Err(error)),
            },
        }
    }

    fn read(&mut self, shared: &Shared, context: &mut Context<'_>) -> Result<Received> {
        let mut received = Received::Nothing;
        loop {
            let mut unfilled = ReadBuf::new(&mut self.buffer[self.filled..]);
            match Pin::new(&mut self.socket).poll_read(context, &mut unfilled) {
                Poll::Pending => return Ok(received),
                Poll::Ready(outcome) => outcome.context("reading")?,
            }
            let bytes = unfilled.filled().len();
            ensure!(bytes > 0, "the server closed it");
            self.filled += bytes;
            let consumed = shared.state.lock().streams.receive(&self.buffer[..self.filled])?;
            self.buffer.copy_within(consumed..self.filled, 0);
            self.filled -= consumed;
            received = Received::Frames;
        }
    }

    fn write(&mut self, shared: &Shared, context: &mut Context<'_>) -> Result<()> {
        loop {
            if self.out.is_empty() {
                std::mem::swap(&mut self.out, &mut shared.state.lock().streams.out);
                if self.out.is_empty() {
                    // TLS keeps the records that the socket has not taken.
                    return match Pin::new(&mut self.socket).poll_flush(context) {
                        Poll::Pending => Ok(()),
                        Poll::Ready(outcome) => outcome.context("writing"),
                    };
                }
            }
            match Pin::new(&mut self.socket).poll_write(context, &self.out[self.written..]) {
                Poll::Pending => return Ok(()),
                Poll::Ready(outcome) => self.written += outcome.context("writing")?,
            }
            if self.written == self.out.len() {
                self.out.clear();
                self.written = 0;
            }
        }
    }
}

enum Received {
    Frames,
    Nothing,
}

#[cfg(test)]
#[path = "load_connection_tests.rs"]
mod tests;
