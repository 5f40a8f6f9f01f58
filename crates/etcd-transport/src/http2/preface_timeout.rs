//! A time limit for the first bytes of a connection.

use std::io;
use std::ops::Range;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use tokio::io::{AsyncRead, ReadBuf};
use tokio::time::{Sleep, sleep};

use crate::http2::h2_compat::frame_rewriter::PREFACE;
use crate::socket::read_adapter::{PollRead, ReadAdapter};

/// Fails a read when the client has not shown in time whether it speaks HTTP/1 or HTTP/2.
///
/// The HTTP library's header timeout and its pings start only once it knows the protocol. Without this
/// limit a silent client would hold its connection for ever.
///
/// It also holds the first bytes back until then. The library takes a part of the preface of HTTP/2 for a
/// malformed request of HTTP/1.
pub(crate) struct PrefaceTimeout<P> {
    /// Counts the connection until the stream is dropped, also after an upgrade.
    _permit: P,
    /// `None` once the protocol is known.
    limit: Option<Pin<Box<Sleep>>>,
    first: [u8; PREFACE.len()],
    /// The part of `first` that was read, and is not passed on yet.
    held: Range<usize>,
}

impl<P> PrefaceTimeout<P> {
    pub(crate) fn new<S>(
        stream: S,
        limit: Duration,
        permit: P,
    ) -> ReadAdapter<S, PrefaceTimeout<P>> {
        let limit = Some(Box::pin(sleep(limit)));
        let first = [0; PREFACE.len()];
        ReadAdapter::new(stream, PrefaceTimeout { _permit: permit, limit, first, held: 0..0 })
    }

    /// The protocol is known at the first byte that differs from the preface, or at the preface's end.
    fn poll_protocol<S: AsyncRead + Unpin>(
        &mut self,
        stream: &mut S,
        cx: &mut Context<'_>,
    ) -> Poll<io::Result<()>> {
        while let Some(limit) = &mut self.limit {
            let mut rest = ReadBuf::new(&mut self.first[self.held.end..]);
            if Pin::new(&mut *stream).poll_read(cx, &mut rest)?.is_pending() {
                ready!(limit.as_mut().poll(cx));
                let reason = "the client sent no HTTP request in time";
                return Poll::Ready(Err(io::Error::new(io::ErrorKind::TimedOut, reason)));
            }
            let has_ended = rest.filled().is_empty();
            self.held.end += rest.filled().len();
            let read = &self.first[..self.held.end];
            if has_ended || read == PREFACE || !PREFACE.starts_with(read) {
                self.limit = None;
            }
        }
        Poll::Ready(Ok(()))
    }
}

impl<P> PollRead for PrefaceTimeout<P> {
    fn poll_read<S: AsyncRead + Unpin>(
        &mut self,
        stream: &mut S,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        ready!(self.poll_protocol(stream, cx))?;
        if self.held.is_empty() {
            return Pin::new(stream).poll_read(cx, buffer);
        }
        let length = self.held.len().min(buffer.remaining());
        buffer.put_slice(&self.first[self.held.start..][..length]);
        self.held.start += length;
        Poll::Ready(Ok(()))
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt, duplex};

    use super::*;

    const LIMIT: Duration = Duration::from_secs(300);

    async fn read_after(sent: &[u8]) -> io::Result<usize> {
        let (mut client, server) = duplex(64);
        let mut server = PrefaceTimeout::new(server, LIMIT, ());
        client.write_all(sent).await?;
        let mut buffer = [0; 64];
        server.read_exact(&mut buffer[..sent.len()]).await?;
        let late = async {
            tokio::time::advance(LIMIT * 2).await;
            tokio::task::yield_now().await;
            client.write_all(b"more").await
        };
        let (read, written) = tokio::join!(server.read(&mut buffer), late);
        written?;
        read
    }

    #[tokio::test(start_paused = true)]
    async fn a_client_may_be_silent_after_the_preface() {
        assert_eq!(read_after(b"GET").await.expect("still open"), 4);
        assert_eq!(read_after(PREFACE).await.expect("still open"), 4);
    }

    #[tokio::test(start_paused = true)]
    async fn a_preface_that_arrives_in_two_parts_is_read_whole() {
        for split in 1..PREFACE.len() {
            let (mut client, server) = duplex(64);
            let mut server = PrefaceTimeout::new(server, LIMIT, ());
            let send = async {
                client.write_all(&PREFACE[..split]).await?;
                sleep(LIMIT / 2).await;
                client.write_all(&PREFACE[split..]).await
            };
            let mut buffer = [0; 64];
            let (read, sent) = tokio::join!(server.read(&mut buffer), send);
            sent.expect("a write");
            assert_eq!(&buffer[..read.expect("a read")], PREFACE, "split after {split} bytes");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_client_without_a_preface_is_disconnected() {
        for sent in [&b""[..], b"PRI * HTTP"] {
            let error = read_after(sent).await.expect_err("closed");
            assert_eq!(error.kind(), io::ErrorKind::TimedOut);
        }
    }
}
