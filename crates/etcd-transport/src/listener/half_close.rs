//! Lets a client that has shut down its sending side still get the response to a GET, as `nc` expects.
//!
//! hyper abandons an HTTP/1 request at the end of the input. Its option `half_close` would apply to all
//! requests, so that a watch or a wait for a lock would outlive its client.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use futures_util::task::AtomicWaker;
use tokio::io::{AsyncRead, ReadBuf};
use tokio::time::{Sleep, sleep};

use crate::socket::read_adapter::{PollRead, ReadAdapter};

/// How long a request goes on after the end of the input. The client may be gone altogether.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(10);

/// Whether a connection's reader hides the end of the input.
#[derive(Default)]
pub(crate) struct HalfClose {
    is_held: AtomicBool,
    reader: AtomicWaker,
}

/// Hides the end of the input until it is dropped.
pub(crate) struct Hold(Arc<HalfClose>);

pub(crate) struct Reader {
    half_close: Arc<HalfClose>,
    limit: Option<Pin<Box<Sleep>>>,
}

impl HalfClose {
    pub(crate) fn wrap<S>(self: &Arc<HalfClose>, stream: S) -> ReadAdapter<S, Reader> {
        ReadAdapter::new(stream, Reader { half_close: Arc::clone(self), limit: None })
    }

    /// HTTP/1 serves one request at a time, so there is at most one hold.
    pub(crate) fn hold(self: &Arc<HalfClose>) -> Hold {
        self.is_held.store(true, Ordering::SeqCst);
        Hold(Arc::clone(self))
    }
}

impl Drop for Hold {
    fn drop(&mut self) {
        self.0.is_held.store(false, Ordering::SeqCst);
        self.0.reader.wake();
    }
}

impl PollRead for Reader {
    fn poll_read<S: AsyncRead + Unpin>(
        &mut self,
        stream: &mut S,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = buffer.filled().len();
        let read = ready!(Pin::new(stream).poll_read(cx, buffer));
        let has_ended = match &read {
            Ok(()) => buffer.filled().len() == before,
            // TLS without `close_notify`.
            Err(error) => error.kind() == io::ErrorKind::UnexpectedEof,
        };
        if has_ended {
            self.half_close.reader.register(cx.waker());
            if self.half_close.is_held.load(Ordering::SeqCst) {
                let limit = self.limit.get_or_insert_with(|| Box::pin(sleep(RESPONSE_TIMEOUT)));
                ready!(limit.as_mut().poll(cx));
            }
        }
        Poll::Ready(read)
    }
}
