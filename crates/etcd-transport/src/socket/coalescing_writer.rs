//! A stream that coalesces small writes into one.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// A longer write is not copied: it is sent at once, after the buffer.
pub(crate) const MAX_COPIED: usize = 32 << 10;
/// The buffer's first capacity, in bytes. An idle connection has no buffer.
const INITIAL_CAPACITY: usize = 4 << 10;

/// The half that the HTTP library reads and writes. Its flush does nothing: the connection's task flushes
/// through the [`Flusher`] once all responses of one poll are written. Without a flusher, as after an
/// upgrade to a WebSocket, it flushes by itself.
pub(crate) struct CoalescingWriter<S>(Arc<Mutex<Buffered<S>>>);

/// The half that flushes.
pub(crate) struct Flusher<S>(Arc<Mutex<Buffered<S>>>);

/// Splits a stream into the two halves. They buffer up to `limit` bytes, which is at least [`MAX_COPIED`].
pub(crate) fn coalesce<S>(stream: S, limit: usize) -> (CoalescingWriter<S>, Flusher<S>) {
    let buffer = Vec::new();
    let buffered = Buffered { stream, buffer, limit, sent: 0, is_flushed: true, has_flusher: true };
    let buffered = Arc::new(Mutex::new(buffered));
    (CoalescingWriter(buffered.clone()), Flusher(buffered))
}

struct Buffered<S> {
    stream: S,
    buffer: Vec<u8>,
    limit: usize,
    /// How many bytes of `buffer` have been sent.
    sent: usize,
    /// Whether neither the buffer nor the stream holds unsent bytes.
    is_flushed: bool,
    has_flusher: bool,
}

impl<S: AsyncWrite + Unpin> Flusher<S> {
    pub(crate) fn poll_flush(&self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.0.lock().poll_flush_all(cx)
    }
}

impl<S> Drop for Flusher<S> {
    fn drop(&mut self) {
        self.0.lock().has_flusher = false;
    }
}

impl<S: AsyncWrite + Unpin> Buffered<S> {
    fn poll_flush_all(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        if self.is_flushed {
            return Poll::Ready(Ok(()));
        }
        ready!(self.poll_write_buffer(cx))?;
        ready!(Pin::new(&mut self.stream).poll_flush(cx))?;
        self.is_flushed = true;
        Poll::Ready(Ok(()))
    }

    fn poll_write_buffer(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        while self.sent < self.buffer.len() {
            let sent = Pin::new(&mut self.stream).poll_write(cx, &self.buffer[self.sent..]);
            match ready!(sent)? {
                0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                sent => self.sent += sent,
            }
        }
        self.clear();
        Poll::Ready(Ok(()))
    }

    fn clear(&mut self) {
        self.sent = 0;
        self.buffer = Vec::new();
    }

    /// Buffers the slices. If they do not fit, the stream gets the buffer and as much of them as it takes.
    fn poll_buffer(
        &mut self,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let length: usize = slices.iter().map(|slice| slice.len()).sum();
        self.is_flushed = false;
        let needed = self.buffer.len() + length;
        if length <= MAX_COPIED && needed <= self.limit {
            if needed > self.buffer.capacity() {
                let capacity = match needed {
                    ..=MAX_COPIED => needed.next_power_of_two().max(INITIAL_CAPACITY),
                    _ => self.limit,
                };
                self.buffer.reserve_exact(capacity - self.buffer.len());
            }
            slices.iter().for_each(|slice| self.buffer.extend_from_slice(slice));
            return Poll::Ready(Ok(length));
        }
        loop {
            let unsent = &self.buffer[self.sent..];
            let mut all = Vec::with_capacity(1 + slices.len());
            all.extend((!unsent.is_empty()).then(|| IoSlice::new(unsent)));
            all.extend_from_slice(slices);
            let sent = ready!(Pin::new(&mut self.stream).poll_write_vectored(cx, &all))?;
            if sent < unsent.len() {
                if sent == 0 {
                    return Poll::Ready(Err(io::ErrorKind::WriteZero.into()));
                }
                self.sent += sent;
                continue;
            }
            let taken = sent - unsent.len();
            self.clear();
            if taken > 0 {
                return Poll::Ready(Ok(taken));
            }
        }
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for CoalescingWriter<S> {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0.lock().stream).poll_read(cx, buffer)
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for CoalescingWriter<S> {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.0.lock().poll_buffer(cx, &[IoSlice::new(bytes)])
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.0.lock().poll_buffer(cx, slices)
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let mut buffered = self.0.lock();
        match buffered.has_flusher {
            true => Poll::Ready(Ok(())),
            false => buffered.poll_flush_all(cx),
        }
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let mut buffered = self.0.lock();
        ready!(buffered.poll_write_buffer(cx))?;
        Pin::new(&mut buffered.stream).poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests {
    use std::future::poll_fn;

    use futures_util::FutureExt;
    use tokio::io::{AsyncReadExt, AsyncWriteExt, duplex};

    use super::*;

    const LIMIT: usize = 2 * MAX_COPIED;

    async fn flush<S: AsyncWrite + Unpin>(flusher: &Flusher<S>) -> io::Result<()> {
        poll_fn(|cx| flusher.poll_flush(cx)).await
    }

    #[tokio::test]
    async fn writes_are_sent_when_they_are_flushed() {
        let (mut client, server) = duplex(64);
        let (mut stream, flusher) = coalesce(server, LIMIT);
        stream.write_all(b"one").await.expect("buffered");
        let slices = [IoSlice::new(b" t"), IoSlice::new(b"wo")];
        assert_eq!(stream.write_vectored(&slices).await.expect("buffered"), 4);
        stream.flush().await.expect("never fails");
        let mut received = [0; 64];
        assert!(client.read(&mut received).now_or_never().is_none(), "nothing was sent");
        flush(&flusher).await.expect("sent");
        assert_eq!(client.read(&mut received).await.expect("bytes"), 7);
        assert_eq!(&received[..7], b"one two");
    }

    #[tokio::test]
    async fn without_a_flusher_the_writer_flushes() {
        let (mut client, server) = duplex(64);
        let (mut stream, flusher) = coalesce(server, LIMIT);
        drop(flusher);
        stream.write_all(b"one").await.expect("buffered");
        stream.flush().await.expect("sent");
        let mut received = [0; 64];
        assert_eq!(client.read(&mut received).await.expect("bytes"), 3);
    }

    #[tokio::test]
    async fn any_mixture_of_writes_arrives_in_order() {
        let (mut client, server) = duplex(1000);
        let (mut stream, flusher) = coalesce(server, LIMIT);
        let sent: Vec<u8> = (0..400_000_u32).map(|byte| (byte % 251) as u8).collect();
        let expected = sent.clone();
        let writing = async move {
            let mut rest = &sent[..];
            for length in [
                1,
                MAX_COPIED,
                7,
                MAX_COPIED - 7,
                1,
                3 * MAX_COPIED,
                100,
                20_000,
                20_000,
                usize::MAX,
            ] {
                let (now, later) = rest.split_at(length.min(rest.len()));
                stream.write_all(now).await.expect("taken");
                rest = later;
            }
            flush(&flusher).await.expect("sent");
            stream.write_all(b"end").await.expect("buffered");
            stream.shutdown().await.expect("sent and closed");
        };
        let reading = async move {
            let mut received = Vec::new();
            client.read_to_end(&mut received).await.expect("bytes");
            received
        };
        let ((), received) = tokio::join!(writing, reading);
        assert_eq!(received, [&expected[..], b"end"].concat());
    }

    #[tokio::test]
    async fn the_buffer_is_bounded() {
        let (_client, server) = duplex(1);
        let (mut stream, _flusher) = coalesce(server, LIMIT);
        assert!(stream.write_all(&[0; LIMIT]).now_or_never().is_none(), "not copied");
        for _ in 0..LIMIT / MAX_COPIED {
            stream.write_all(&[0; MAX_COPIED]).await.expect("buffered");
        }
        assert!(stream.write_all(&[0; 2]).now_or_never().is_none());
    }
}
