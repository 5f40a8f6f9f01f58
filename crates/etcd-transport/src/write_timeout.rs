//! Closes a connection whose client does not read its socket.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use futures_util::future::BoxFuture;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use crate::admission::Account;

/// Fails a write that makes no progress in time. It has a timer only while a write waits.
pub(crate) struct WriteTimeout<S> {
    stream: S,
    account: Arc<Account>,
    timeout: Option<BoxFuture<'static, ()>>,
    has_expired: bool,
    /// Whether the last flush had to wait, as that of TLS can.
    is_flushing: bool,
}

impl<S: Unpin> WriteTimeout<S> {
    pub(crate) fn new(stream: S, account: Arc<Account>) -> WriteTimeout<S> {
        WriteTimeout { stream, account, timeout: None, has_expired: false, is_flushing: false }
    }

    fn poll_timed<T>(
        &mut self,
        cx: &mut Context<'_>,
        write: impl FnOnce(Pin<&mut S>, &mut Context<'_>) -> Poll<io::Result<T>>,
    ) -> Poll<io::Result<T>> {
        if let Poll::Ready(result) = write(Pin::new(&mut self.stream), cx) {
            return Poll::Ready(result);
        }
        if !self.has_expired {
            let timeout = self.timeout.get_or_insert_with(|| {
                Box::pin(self.account.clone().stall_timeout(self.account.blocked_write_bytes()))
            });
            ready!(timeout.as_mut().poll(cx));
            self.has_expired = true;
        }
        Poll::Ready(Err(io::Error::new(io::ErrorKind::TimedOut, "the client reads nothing")))
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for WriteTimeout<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_read(cx, buffer)
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for WriteTimeout<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let written = ready!(self.poll_timed(cx, |stream, cx| stream.poll_write(cx, bytes)));
        self.timeout = None;
        Poll::Ready(written)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let written =
            ready!(self.poll_timed(cx, |stream, cx| stream.poll_write_vectored(cx, slices)));
        self.timeout = None;
        Poll::Ready(written)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    /// A socket is flushed at once, even while a write waits, so only a flush that had to wait is progress.
    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let flushed = self.poll_timed(cx, S::poll_flush);
        if std::mem::replace(&mut self.is_flushing, flushed.is_pending()) && flushed.is_ready() {
            self.timeout = None;
        }
        flushed
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.poll_timed(cx, S::poll_shutdown)
    }
}
