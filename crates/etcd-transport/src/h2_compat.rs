//! A stream adapter that makes h2 accept the requests that etcd accepts.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use tokio::io::{AsyncRead, ReadBuf};

use crate::frame_rewriter::FrameRewriter;
use crate::read_adapter::{PollRead, ReadAdapter};

/// Rewrites the frames that are read from a stream.
///
/// etcd ignores the `:authority` of a request, and some of its clients send URLs, escaped paths and lists
/// there. h2 resets such requests, and has no setting for it. The rewritten value keeps its length; valid
/// ones stay.
pub(crate) fn h2_compat<S>(stream: S) -> ReadAdapter<S, FrameRewriter> {
    ReadAdapter::new(stream, FrameRewriter::default())
}

impl PollRead for FrameRewriter {
    fn poll_read<S: AsyncRead + Unpin>(
        &mut self,
        stream: &mut S,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = buffer.filled().len();
        ready!(Pin::new(stream).poll_read(cx, buffer))?;
        let left = self.rewrite(&mut buffer.filled_mut()[before..]);
        if self.settings.is_exceeded() {
            buffer.set_filled(before);
            return Poll::Ready(Err(io::Error::other("too many SETTINGS frames")));
        }
        buffer.set_filled(before + left);
        Poll::Ready(Ok(()))
    }
}
