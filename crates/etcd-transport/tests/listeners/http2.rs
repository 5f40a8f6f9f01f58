//! HTTP/2 frames, for requests that the client libraries do not send.

use httlib_hpack::Encoder;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;

use crate::member::{Member, TIMEOUT};

pub(crate) const HEADERS: u8 = 0x1;
pub(crate) const RST_STREAM: u8 = 0x3;
pub(crate) const SETTINGS: u8 = 0x4;
const GOAWAY: u8 = 0x7;
const CONTINUATION: u8 = 0x9;
pub(crate) const END_STREAM: u8 = 0x1;
pub(crate) const END_HEADERS: u8 = 0x4;
/// The longest payload that every peer accepts.
const MAX_PAYLOAD: usize = 16 << 10;

/// Connects, and sends the preface.
pub(crate) async fn connect(member: &Member) -> TcpStream {
    let mut stream = TcpStream::connect(member.address).await.expect("connected");
    stream.write_all(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n").await.expect("sent");
    stream.write_all(&frame(SETTINGS, 0, 0, &[])).await.expect("sent");
    stream
}

pub(crate) fn frame(kind: u8, flags: u8, stream: u32, payload: &[u8]) -> Vec<u8> {
    let [_, length @ ..] = u32::try_from(payload.len()).expect("small").to_be_bytes();
    [&length[..], &[kind, flags], &stream.to_be_bytes(), payload].concat()
}

/// A request for `/who`, with the fields in `more` after the pseudo-headers.
pub(crate) fn request(
    encoder: &mut Encoder<'_>,
    stream: u32,
    authority: &str,
    more: &[(&str, &str)],
    flags: u8,
) -> Vec<u8> {
    let usual =
        [(":method", "GET"), (":scheme", "http"), (":path", "/who"), (":authority", authority)];
    let mut block = Vec::new();
    for (name, value) in usual.iter().chain(more) {
        let field = (name.as_bytes().to_vec(), value.as_bytes().to_vec(), flags);
        encoder.encode(field, &mut block).expect("encoded");
    }
    let mut frames = Vec::new();
    let mut parts = block.chunks(MAX_PAYLOAD).peekable();
    while let Some(part) = parts.next() {
        let is_first = frames.is_empty();
        let end = if parts.peek().is_none() { END_HEADERS } else { 0 };
        frames.extend(match is_first {
            true => frame(HEADERS, END_STREAM | end, stream, part),
            false => frame(CONTINUATION, end, stream, part),
        });
    }
    frames
}

/// The type and stream id of the next frame that responds to a request or ends the connection.
pub(crate) async fn response(stream: &mut TcpStream) -> (u8, u32) {
    // Thousands of requests may come first.
    timeout(TIMEOUT, read_response(stream)).await.expect("in time")
}

async fn read_response(stream: &mut TcpStream) -> (u8, u32) {
    loop {
        let mut header = [0; 9];
        stream.read_exact(&mut header).await.expect("a frame");
        let [high, middle, low, kind, _, id @ ..] = header;
        let length = u32::from_be_bytes([0, high, middle, low]);
        let mut payload = vec![0; length as usize];
        stream.read_exact(&mut payload).await.expect("its payload");
        if [HEADERS, RST_STREAM, GOAWAY].contains(&kind) {
            return (kind, u32::from_be_bytes(id));
        }
    }
}
