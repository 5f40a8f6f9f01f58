//! Sends the lines of a response as WebSocket messages, one frame for each chunk.
//!
//! It writes to the socket itself, because the library would copy each frame into a buffer that never shrinks.

use std::pin::pin;

use bytes::{Buf as _, Bytes};
use futures_util::{Stream, StreamExt as _};
use tokio::io::{AsyncWrite, AsyncWriteExt as _};
use tokio::sync::broadcast;
use tokio::sync::broadcast::error::RecvError;
use tokio_tungstenite::tungstenite::protocol::frame::FrameHeader;
use tokio_tungstenite::tungstenite::protocol::frame::coding::{CloseCode, Control, Data, OpCode};

pub(crate) struct MessageWriter<S> {
    socket: S,
    /// Whether a message has begun, and lacks its last frame.
    is_in_message: bool,
    /// Stays set if a write is cancelled, which may have sent a part of its frame.
    is_in_frame: bool,
}

/// Whether a frame ends its message.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Fragment {
    Last,
    NotLast,
}

impl<S: AsyncWrite + Unpin> MessageWriter<S> {
    pub(crate) fn new(socket: S) -> MessageWriter<S> {
        MessageWriter { socket, is_in_message: false, is_in_frame: false }
    }

    /// Returns the writer, or `None` if it has sent only a part of a frame or a message.
    pub(crate) fn between_messages(self) -> Option<Self> {
        (!self.is_in_message && !self.is_in_frame).then_some(self)
    }

    /// Sends lines that end with their chunks, and answers pings meanwhile. The last line may lack a newline.
    /// Returns `None` if the chunks or the socket fail, or if the sender of the pings is dropped.
    pub(crate) async fn write_lines<E>(
        &mut self,
        chunks: impl Stream<Item = Result<Bytes, E>>,
        mut pings: broadcast::Receiver<Bytes>,
    ) -> Option<()> {
        let mut chunks = pin!(chunks.map(Result::ok));
        // A chunk without a newline. Only the next one tells whether it ends its message.
        let mut held = Bytes::new();
        loop {
            tokio::select! {
                chunk = chunks.next() => match chunk {
                    Some(chunk) => held = self.write_chunk(held, chunk?).await?,
                    None if held.is_empty() => return Some(()),
                    None => return self.write_text(&held, Fragment::Last).await,
                },
                ping = pings.recv() => match ping {
                    Ok(data) => self.write_control(Control::Pong, &data).await?,
                    Err(RecvError::Lagged(_)) => {}
                    Err(RecvError::Closed) => return None,
                },
            }
        }
    }

    /// Sends an error as the last message, and a close frame.
    pub(crate) async fn fail(mut self, error: &[u8], code: CloseCode) {
        if self.write_text(error, Fragment::Last).await.is_some() {
            self.close(Some(code)).await;
        }
    }

    /// Sends a close frame, and ends this side of the connection, whether that succeeds or not.
    pub(crate) async fn close(mut self, code: Option<CloseCode>) {
        let code = code.map(|code| u16::from(code).to_be_bytes());
        self.write_control(Control::Close, code.as_ref().map_or(&[], |code| code)).await;
        let _ = self.socket.shutdown().await;
    }

    /// Returns what to hold until the next chunk.
    async fn write_chunk(&mut self, held: Bytes, chunk: Bytes) -> Option<Bytes> {
        let line_end = chunk.strip_suffix(b"\n");
        if line_end.is_some_and(<[u8]>::is_empty) {
            self.write_text(&held, Fragment::Last).await?;
            return Some(Bytes::new());
        }
        if !held.is_empty() {
            self.write_text(&held, Fragment::NotLast).await?;
        }
        match line_end {
            Some(text) => self.write_text(text, Fragment::Last).await.map(|()| Bytes::new()),
            None => Some(chunk),
        }
    }

    async fn write_text(&mut self, text: &[u8], fragment: Fragment) -> Option<()> {
        let opcode = OpCode::Data(if self.is_in_message { Data::Continue } else { Data::Text });
        let is_final = fragment == Fragment::Last;
        self.is_in_message = !is_final;
        self.write_frame(FrameHeader { opcode, is_final, ..FrameHeader::default() }, text).await
    }

    async fn write_control(&mut self, kind: Control, data: &[u8]) -> Option<()> {
        let opcode = OpCode::Control(kind);
        self.write_frame(FrameHeader { opcode, is_final: true, ..FrameHeader::default() }, data)
            .await
    }

    async fn write_frame(&mut self, header: FrameHeader, payload: &[u8]) -> Option<()> {
        let mut head = Vec::new();
        header.format(payload.len() as u64, &mut head).expect("a vector takes all bytes");
        self.is_in_frame = true;
        self.socket.write_all_buf(&mut head.as_slice().chain(payload)).await.ok()?;
        self.socket.flush().await.ok()?;
        self.is_in_frame = false;
        Some(())
    }
}

#[cfg(test)]
mod tests {
    use futures_util::{FutureExt as _, stream};

    use super::*;

    /// The bytes that are sent for these chunks, of which `None` is an error.
    async fn sent(chunks: &[Option<&'static str>]) -> Vec<u8> {
        let mut writer = MessageWriter::new(Vec::new());
        let (_sender, pings) = broadcast::channel(1);
        let chunks = chunks.iter().map(|chunk| chunk.map(Bytes::from).ok_or(()));
        writer.write_lines(stream::iter(chunks), pings).await;
        writer.socket
    }

    #[tokio::test]
    async fn a_line_is_one_frame_wherever_its_newline_is() {
        let chunks = ["ab\n", "cd", "\n", "ef"].map(Some);
        assert_eq!(sent(&chunks).await, b"\x81\x02ab\x81\x02cd\x81\x02ef");
    }

    #[tokio::test]
    async fn a_line_of_several_chunks_is_fragmented() {
        let chunks = ["ab", "cd", "ef\n", "g", "h", "\n"].map(Some);
        assert_eq!(sent(&chunks).await, b"\x01\x02ab\x00\x02cd\x80\x02ef\x01\x01g\x80\x01h");
    }

    #[tokio::test]
    async fn a_failed_response_does_not_end_its_message() {
        assert_eq!(sent(&[Some("a"), Some("b"), None]).await, b"\x01\x01a");
    }

    #[tokio::test]
    async fn nothing_follows_a_part_of_a_frame() {
        let (_client, socket) = tokio::io::duplex(3);
        let mut writer = MessageWriter::new(socket);
        let (_sender, pings) = broadcast::channel(1);
        let chunks = stream::iter([Ok::<_, ()>(Bytes::from("abc\n"))]);
        assert!(writer.write_lines(chunks, pings).now_or_never().is_none());
        assert!(writer.between_messages().is_none());
    }
}
