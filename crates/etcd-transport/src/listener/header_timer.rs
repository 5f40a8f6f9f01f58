//! Starts the time limit for the headers of an HTTP/1 request at its first byte, as Go does.
//!
//! hyper starts it when the previous response ends, and would close a connection that is only idle. Clients
//! with a pool then lose the request that they send at that moment.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::task::{Context, Poll, ready};
use std::time::{Duration, Instant};

use hyper::rt::{Sleep, Timer};
use tokio::io::{AsyncRead, ReadBuf};

use crate::socket::read_adapter::{PollRead, ReadAdapter};

/// The timer of one connection. hyper asks it for one sleep for each request.
#[derive(Clone, Default)]
pub(crate) struct HeaderTimer(Arc<State>);

#[derive(Default)]
struct State {
    /// The first request is never idle: its first bytes have shown the protocol.
    is_reused: AtomicBool,
    /// Whether no byte has arrived since the last response.
    is_idle: AtomicBool,
}

impl HeaderTimer {
    /// Tells the timer what `stream` receives.
    pub(crate) fn wrap<S>(&self, stream: S) -> ReadAdapter<S, HeaderTimer> {
        ReadAdapter::new(stream, self.clone())
    }
}

impl PollRead for HeaderTimer {
    fn poll_read<S: AsyncRead + Unpin>(
        &mut self,
        stream: &mut S,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let read = ready!(Pin::new(stream).poll_read(cx, buffer));
        self.0.is_idle.store(false, Relaxed);
        Poll::Ready(read)
    }
}

impl Timer for HeaderTimer {
    fn sleep(&self, limit: Duration) -> Pin<Box<dyn Sleep>> {
        self.0.is_idle.store(self.0.is_reused.swap(true, Relaxed), Relaxed);
        Box::pin(HeaderSleep { state: Arc::clone(&self.0), limit, sleep: None })
    }

    fn sleep_until(&self, deadline: Instant) -> Pin<Box<dyn Sleep>> {
        self.sleep(deadline.saturating_duration_since(self.now()))
    }
}

struct HeaderSleep {
    state: Arc<State>,
    limit: Duration,
    sleep: Option<Pin<Box<tokio::time::Sleep>>>,
}

impl Sleep for HeaderSleep {}

impl Future for HeaderSleep {
    type Output = ();

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        let HeaderSleep { state, limit, sleep } = self.get_mut();
        // hyper polls this after each read that has left the headers incomplete, so it needs no waker.
        if state.is_idle.load(Relaxed) {
            return Poll::Pending;
        }
        sleep.get_or_insert_with(|| Box::pin(tokio::time::sleep(*limit))).as_mut().poll(cx)
    }
}

#[cfg(test)]
mod tests {
    use std::convert::Infallible;

    use http::Response;
    use hyper::server::conn::http1::Builder;
    use hyper::service::service_fn;
    use hyper_util::rt::TokioIo;
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, DuplexStream, duplex};

    use super::*;

    const LIMIT: Duration = Duration::from_secs(300);
    const REQUEST: &[u8] = b"GET / HTTP/1.1\r\n\r\n";

    fn connect() -> DuplexStream {
        let (client, server) = duplex(1024);
        let timer = HeaderTimer::default();
        let server = TokioIo::new(timer.wrap(server));
        let service = service_fn(async |_| Ok::<_, Infallible>(Response::new(String::new())));
        let mut http = Builder::new();
        tokio::spawn(
            http.timer(timer).header_read_timeout(LIMIT).serve_connection(server, service),
        );
        client
    }

    /// Sends these bytes, and returns whether a response comes before the connection is closed.
    async fn is_answered(client: &mut DuplexStream, bytes: &[u8]) -> bool {
        client.write_all(bytes).await.expect("the connection is open");
        let read = tokio::time::timeout(2 * LIMIT, client.read(&mut [0; 1024])).await;
        read.expect("a response or the end").expect("a read") > 0
    }

    #[tokio::test(start_paused = true)]
    async fn an_idle_connection_stays_open_and_one_with_half_a_request_does_not() {
        let mut client = connect();
        for _ in 0..3 {
            assert!(is_answered(&mut client, REQUEST).await);
            tokio::time::sleep(10 * LIMIT).await;
        }
        assert!(!is_answered(&mut client, &REQUEST[..5]).await);
        assert!(!is_answered(&mut connect(), b"").await);
    }
}
