//! A stream adapter that makes h2 accept the requests that etcd accepts, and bounds what they cost.

mod huffman;
mod authority_rewriter;
mod header_block;
mod data_frame;
mod settings_limit;
pub(crate) mod frame_rewriter;

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use etcd_budget::{Charge, Reservation};
use tokio::io::{AsyncRead, ReadBuf};

use crate::admission::Account;
use crate::http2::h2_compat::frame_rewriter::FrameRewriter;
use crate::socket::read_adapter::{PollRead, ReadAdapter};

/// Rewrites the frames that are read from a stream. A read fails if there is no memory for its headers.
///
/// etcd ignores the `:authority` of a request, and some of its clients send URLs, escaped paths, lists or
/// nothing there. h2 resets such requests, and has no setting for it. The rewritten value keeps its length; valid
/// ones stay.
pub(crate) fn h2_compat<S>(stream: S, account: Arc<Account>) -> ReadAdapter<S, FrameReader> {
    let headers = account.reservation();
    let rewriter = FrameRewriter::default();
    ReadAdapter::new(stream, FrameReader { rewriter, account, headers, http1_buffer: None })
}

pub(crate) struct FrameReader {
    rewriter: FrameRewriter,
    account: Arc<Account>,
    /// A large header block that is arriving.
    headers: Reservation,
    /// The largest read buffer of HTTP/1 so far. It grows with large requests, and an idle connection keeps it.
    http1_buffer: Option<Charge>,
}

impl FrameReader {
    fn check_limits(&mut self) -> io::Result<()> {
        if self.rewriter.settings.is_exceeded() {
            return Err(io::Error::other("too many SETTINGS frames"));
        }
        if !self.account.admit_data() {
            return Err(io::Error::other("no memory for the requests of the connection"));
        }
        if std::mem::take(&mut self.rewriter.header_memory.has_large_request) {
            // Stop reading, so that h2 starts the request: `Mux` counts its headers from then on.
            self.account.read_batch.end();
            self.account.note_large_headers();
        }
        let bytes = self.rewriter.header_memory.large_block();
        if bytes == self.headers.bytes() || self.account.admit_headers(&mut self.headers, bytes) {
            return Ok(());
        }
        Err(io::Error::other("no memory for the headers of a request"))
    }
}

impl PollRead for FrameReader {
    fn poll_read<S: AsyncRead + Unpin>(
        &mut self,
        stream: &mut S,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if self.account.read_batch.has_ended() && self.rewriter.is_http2() {
            cx.waker().wake_by_ref();
            return Poll::Pending;
        }
        let charged = self.http1_buffer.as_ref().map_or(0, Charge::bytes);
        if !self.rewriter.is_http2() && buffer.capacity() > charged {
            self.http1_buffer = self.account.charge_read_buffer(buffer.capacity());
        }
        let before = buffer.filled().len();
        ready!(Pin::new(stream).poll_read(cx, buffer))?;
        let read = &mut buffer.filled_mut()[before..];
        let left = self.rewriter.rewrite(read);
        let requests = std::mem::take(&mut self.rewriter.header_blocks);
        if self.rewriter.is_http2() && !self.account.admission.is_for_peers() {
            self.account.read_batch.add(read.len(), requests);
        }
        let checked = self.check_limits();
        buffer.set_filled(if checked.is_ok() { before + left } else { before });
        Poll::Ready(checked)
    }
}
