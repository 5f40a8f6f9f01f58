//! Closes a connection whose client does not read its socket.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use futures_util::future::BoxFuture;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use crate::admission::Account;
use crate::socket::Socket;

/// Fails a write that makes no progress in time, or blocks while the budget is overdrawn.
/// It has a timer only while a write waits.
pub(crate) struct WriteTimeout<S> {
    stream: S,
    socket_of: fn(&S) -> &Socket,
    account: Arc<Account>,
    timeout: Option<BoxFuture<'static, ()>>,
    has_expired: bool,
    /// Whether the last flush had to wait, as that of TLS can.
    is_flushing: bool,
}

impl<S: Unpin> WriteTimeout<S> {
    pub(crate) fn new(
        stream: S,
        socket_of: fn(&S) -> &Socket,
        account: Arc<Account>,
    ) -> WriteTimeout<S> {
        WriteTimeout {
            stream,
            socket_of,
            account,
            timeout: None,
            has_expired: false,
            is_flushing: false,
        }
    }

    fn poll_timed<T>(
        &mut self,
        cx: &mut Context<'_>,
        write: impl FnOnce(Pin<&mut S>, &mut Context<'_>) -> Poll<io::Result<T>>,
    ) -> Poll<io::Result<T>> {
        if let Poll::Ready(result) = write(Pin::new(&mut self.stream), cx) {
            return Poll::Ready(result);
        }
        if !self.has_expired && self.timeout.is_none() && !self.account.admit_blocked_write() {
            (self.socket_of)(&self.stream).reset_on_close();
            self.has_expired = true;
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

    /// Only a flush that had to wait counts as progress, because the flush of a plain socket
    /// succeeds even while a write is blocked.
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

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use etcd_budget::{Budget, Options, Pool};
    use futures_util::FutureExt as _;
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::net::{TcpListener, TcpStream};

    use super::*;
    use crate::Remote;
    use crate::admission::Admission;

    #[tokio::test]
    async fn a_full_socket_is_reset_only_while_streams_overdraw_the_budget() {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let address = listener.local_addr().expect("an address");
        for (pool, baseline_mib, streams_mib, is_reset) in [
            (Pool::Connections, 100, 200, true),
            (Pool::Connections, 100, 100, false),
            (Pool::Connections, 300, 10, false),
            (Pool::Peers, 100, 200, false),
        ] {
            let (budget, stall_timeout) = (Budget::default(), Duration::from_secs(3600));
            budget.configure(Options {
                memory_bytes: 256 << 20,
                stall_timeout,
                ..Options::UNLIMITED
            });
            budget.update(baseline_mib << 20);
            let _others = budget.charge(Pool::Streams, streams_mib << 20);
            let account = Admission::new(budget, pool).admit(Remote::Unix).await;
            let mut client = TcpStream::connect(address).await.expect("a connection");
            let (socket, _) = listener.accept().await.expect("a connection");
            socket.writable().await.expect("an empty socket");
            let mut stream = WriteTimeout::new(Socket::Tcp(socket), |socket| socket, account);

            stream.write_all(b"small").await.expect("it need not wait");
            let large = stream.write_all(&vec![0; 128 << 20]).now_or_never();
            assert_eq!(large.map(|result| result.is_err()), is_reset.then_some(true));
            drop(stream);
            let error = client.read_to_end(&mut Vec::new()).await.err().map(|error| error.kind());
            assert_eq!(error, is_reset.then_some(io::ErrorKind::ConnectionReset));
        }
    }
}
