//! Sends the lines of a response as WebSocket messages. A long one is fragmented, so it is never whole.

use axum::body::Body;
use bytes::Bytes;
use futures_util::{Sink, SinkExt as _, TryStreamExt as _};
use tokio_tungstenite::tungstenite::Message;
use tokio_tungstenite::tungstenite::protocol::frame::Frame;
use tokio_tungstenite::tungstenite::protocol::frame::coding::{Data, OpCode};

/// The longest frame. The library copies each into a buffer that never shrinks.
pub(crate) const FRAME_BYTES: usize = 32 << 10;

pub(crate) struct MessageWriter<S> {
    sink: S,
    /// Whether a message has begun, and lacks its last frame.
    is_in_message: bool,
}

impl<S: Sink<Message> + Unpin> MessageWriter<S> {
    pub(crate) fn new(sink: S) -> MessageWriter<S> {
        MessageWriter { sink, is_in_message: false }
    }

    /// The sink, unless the client waits for the rest of a message.
    pub(crate) fn between_messages(self) -> Option<S> {
        (!self.is_in_message).then_some(self.sink)
    }

    /// Sends a body whose lines end with its chunks. The last line may lack a newline. Returns `None` if the body
    /// or the socket fails.
    pub(crate) async fn write_lines(&mut self, body: Body) -> Option<()> {
        let mut chunks = body.into_data_stream();
        // The end of the last chunk. Only the next one tells whether it ends its message.
        let mut held = Bytes::new();
        while let Some(mut chunk) = chunks.try_next().await.ok()? {
            if !held.is_empty() {
                self.send(std::mem::take(&mut held), false).await?;
            }
            let ends_line = chunk.ends_with(b"\n");
            chunk.truncate(chunk.len() - usize::from(ends_line));
            while chunk.len() > FRAME_BYTES {
                self.send(chunk.split_to(FRAME_BYTES), false).await?;
            }
            match ends_line {
                true => self.send(chunk, true).await?,
                // A slice would keep the whole chunk.
                false => held = Bytes::copy_from_slice(&chunk),
            }
        }
        if self.is_in_message || !held.is_empty() {
            self.send(held, true).await?;
        }
        Some(())
    }

    async fn send(&mut self, data: Bytes, is_final: bool) -> Option<()> {
        let kind = if self.is_in_message { Data::Continue } else { Data::Text };
        // The flag stays set if this future is dropped: the frame may have been sent or not.
        self.is_in_message = true;
        let frame = Frame::message(data, OpCode::Data(kind), is_final);
        self.sink.send(Message::Frame(frame)).await.ok()?;
        self.is_in_message = !is_final;
        Some(())
    }
}

#[cfg(test)]
mod tests {
    use std::io;

    use futures_util::stream;

    use super::*;

    /// Whether each frame begins a message, its length, and whether it ends one.
    async fn frames(chunks: Vec<io::Result<String>>) -> Vec<(bool, usize, bool)> {
        let mut writer = MessageWriter::new(Vec::new());
        writer.write_lines(Body::from_stream(stream::iter(chunks))).await;
        let describe = |message| {
            let Message::Frame(frame) = message else { panic!("no frame") };
            let header = frame.header();
            (header.opcode == OpCode::Data(Data::Text), frame.payload().len(), header.is_final)
        };
        writer.sink.into_iter().map(describe).collect()
    }

    #[tokio::test]
    async fn a_short_line_is_one_frame_with_or_without_its_newline() {
        let chunks = vec![Ok("ab\n".to_owned()), Ok("cde".to_owned())];
        assert_eq!(frames(chunks).await, [(true, 2, true), (true, 3, true)]);
    }

    #[tokio::test]
    async fn a_long_line_is_fragmented() {
        let chunks = vec![Ok("x".repeat(FRAME_BYTES + 1)), Ok("yz\n".to_owned())];
        let expected = [(true, FRAME_BYTES, false), (false, 1, false), (false, 2, true)];
        assert_eq!(frames(chunks).await, expected);
    }

    #[tokio::test]
    async fn a_failed_response_does_not_end_its_message() {
        let chunks = vec![Ok("a".to_owned()), Ok("b".to_owned()), Err(io::Error::other("broken"))];
        assert_eq!(frames(chunks).await, [(true, 1, false)]);
    }
}
