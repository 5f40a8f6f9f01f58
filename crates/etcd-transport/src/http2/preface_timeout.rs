//! A time limit for the first bytes of a connection.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use tokio::io::{AsyncRead, ReadBuf};
use tokio::time::{Sleep, sleep};

use crate::http2::h2_compat::frame_rewriter::PREFACE;
use crate::socket::read_adapter::{PollRead, ReadAdapter};

/// Fails a read when the client has not shown in time whether it speaks HTTP/1 or HTTP/2.
///
/// The HTTP library's header timeout and its pings start only once it knows the protocol. Without this
/// limit a silent client would hold its connection for ever.
pub(crate) struct PrefaceTimeout<P> {
    /// Counts the connection until the stream is dropped, also after an upgrade.
    _permit: P,
    limit: Option<Pin<Box<Sleep>>>,
    /// How many bytes of the preface have been read.
    matched: usize,
}

impl<P> PrefaceTimeout<P> {
    pub(crate) fn new<S>(
        stream: S,
        limit: Duration,
        permit: P,
    ) -> ReadAdapter<S, PrefaceTimeout<P>> {
        let limit = Some(Box::pin(sleep(limit)));
        ReadAdapter::new(stream, PrefaceTimeout { _permit: permit, limit, matched: 0 })
    }

    /// The protocol is known at the first byte that differs from the preface, or at the preface's end.
    fn match_preface(&mut self, read: &[u8]) {
        for byte in read {
            if PREFACE.get(self.matched) == Some(byte) {
                self.matched += 1;
            } else {
                self.matched = PREFACE.len();
            }
            if self.matched == PREFACE.len() {
                self.limit = None;
                return;
            }
        }
    }
}

impl<P> PollRead for PrefaceTimeout<P> {
    fn poll_read<S: AsyncRead + Unpin>(
        &mut self,
        stream: &mut S,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let Some(limit) = &mut self.limit else {
            return Pin::new(stream).poll_read(cx, buffer);
        };
        let before = buffer.filled().len();
        match Pin::new(stream).poll_read(cx, buffer) {
            Poll::Pending => limit.as_mut().poll(cx).map(|()| {
                Err(io::Error::new(
                    io::ErrorKind::TimedOut,
                    "the client sent no HTTP request in time",
                ))
            }),
            Poll::Ready(Ok(())) => {
                self.match_preface(&buffer.filled()[before..]);
                Poll::Ready(Ok(()))
            }
            Poll::Ready(Err(error)) => Poll::Ready(Err(error)),
        }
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
    async fn a_client_without_a_preface_is_disconnected() {
        for sent in [&b""[..], b"PRI * HTTP"] {
            let error = read_after(sent).await.expect_err("closed");
            assert_eq!(error.kind(), io::ErrorKind::TimedOut);
        }
    }
}
