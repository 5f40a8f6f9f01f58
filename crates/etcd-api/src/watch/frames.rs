//! Encodes the responses of a watch stream as fast as its client reads. Responses that are ready
//! share a buffer, and a long one is never copied as a whole.

use std::pin::Pin;
use std::task::{Context, Poll};

use bytes::{Bytes, BytesMut};
use futures_util::stream::{BoxStream, Stream};
use tonic::Status;

use crate::watch::encoder::{EncodedWatchResponse, EventEncoder, FRAME_BYTES, HeaderCache};

/// A stream keeps a buffer up to this size for its next frame.
const KEPT_BYTES: usize = 4 << 10;

/// The responses of a watch stream, which ends only with an error.
pub(crate) type Responses = BoxStream<'static, Result<EncodedWatchResponse, Status>>;

pub(crate) struct WatchFrames {
    responses: Responses,
    /// The response that is being encoded, and the index of its next event.
    current: Option<(EncodedWatchResponse, usize)>,
    headers: HeaderCache,
    encoder: EventEncoder,
    buffer: BytesMut,
    /// A long record or the final status, which follows the buffer.
    after_buffer: Option<Result<Bytes, Status>>,
}

impl WatchFrames {
    pub(crate) fn new(responses: Responses, encoder: EventEncoder) -> WatchFrames {
        WatchFrames {
            responses,
            current: None,
            headers: HeaderCache::default(),
            encoder,
            buffer: BytesMut::new(),
            after_buffer: None,
        }
    }

    fn fill(&mut self, cx: &mut Context<'_>) -> Result<(), Status> {
        while self.buffer.len() < FRAME_BYTES && self.after_buffer.is_none() {
            if let Some((response, next)) = &mut self.current
                && *next < response.events()
            {
                self.after_buffer =
                    response.encode_events(&self.encoder, next, &mut self.buffer)?.map(Ok);
                continue;
            }
            self.current = None;
            let Poll::Ready(Some(response)) = self.responses.as_mut().poll_next(cx)? else { break };
            if let EncodedWatchResponse::Part(part) = response {
                self.after_buffer = Some(Ok(part));
                break;
            }
            response.encode_start(&self.encoder, &mut self.headers, &mut self.buffer)?;
            self.current = Some((response, 0));
        }
        Ok(())
    }
}

impl Stream for WatchFrames {
    type Item = Result<Bytes, Status>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        if let Err(status) = self.fill(cx) {
            self.after_buffer = Some(Err(status));
        }
        if self.buffer.is_empty() {
            return self.after_buffer.take().map_or(Poll::Pending, |next| Poll::Ready(Some(next)));
        }
        let frame = match self.buffer.capacity() <= KEPT_BYTES {
            true => self.buffer.split(),
            false => std::mem::take(&mut self.buffer),
        };
        Poll::Ready(Some(Ok(frame.freeze())))
    }
}
