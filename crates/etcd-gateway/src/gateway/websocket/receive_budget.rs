//! Counts the messages that a WebSocket receives against the budget, while they arrive.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;
use std::task::{Context, Poll, ready};

use etcd_budget::Reservation;
use tokio::io::{AsyncRead, AsyncReadExt as _, ReadBuf};

/// A message up to this size needs no reservation: its connection is counted.
const SMALL_BYTES: usize = 32 << 10;
/// A message is in the library's buffer, and in the call as JSON, as protobuf and decoded.
const COPIES: usize = 4;

/// Fails a read with [`io::ErrorKind::OutOfMemory`] if there is no room for its message.
pub(crate) struct CountedSocket<S> {
    socket: S,
    received: Arc<AtomicUsize>,
    /// The reservation never shrinks, as the library's buffer does not.
    memory: Reservation,
}

impl<S> CountedSocket<S> {
    /// The socket adds what it reads to `received`. The caller resets it after each complete message.
    pub(crate) fn new(socket: S, received: Arc<AtomicUsize>, memory: Reservation) -> Self {
        CountedSocket { socket, received, memory }
    }
}

impl<S: AsyncRead + Unpin> CountedSocket<S> {
    /// Reads up to `bytes` without keeping them.
    pub(crate) async fn discard(&mut self, bytes: usize) -> io::Result<u64> {
        tokio::io::copy(&mut (&mut self.socket).take(bytes as u64), &mut tokio::io::sink()).await
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for CountedSocket<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let received = self.received.load(Relaxed);
        let bytes = COPIES * received.next_multiple_of(SMALL_BYTES);
        if received > SMALL_BYTES && bytes > self.memory.bytes() && !self.memory.try_spare(bytes) {
            return Poll::Ready(Err(io::ErrorKind::OutOfMemory.into()));
        }
        let before = buffer.filled().len();
        ready!(Pin::new(&mut self.socket).poll_read(cx, buffer))?;
        self.received.fetch_add(buffer.filled().len() - before, Relaxed);
        Poll::Ready(Ok(()))
    }
}
