//! Floods in raw HTTP/2 and WebSocket frames, which make a member buffer requests or responses.

use std::io;

use etcd_proto::etcdserverpb::{LeaseKeepAliveRequest, PutRequest, RangeRequest};
use etcd_proto::grpc_framing::with_prefix;
use prost::Message;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

use super::calls::connect;

const DATA: u8 = 0;
const HEADERS: u8 = 1;
const SETTINGS: u8 = 4;
const WINDOW_UPDATE: u8 = 8;
const CONTINUATION: u8 = 9;
const ACK: u8 = 1;
const END_STREAM: u8 = 1;
const END_HEADERS: u8 = 4;
/// The member's largest frame.
const FRAME_BYTES: usize = 64 << 10;
const WATCH: &str = "/etcdserverpb.Watch/Watch";
const GRPC: &str = "application/grpc";

/// What a client sends after its handshake.
pub(crate) struct RawFlood {
    is_websocket: bool,
    bytes: Vec<u8>,
}

impl RawFlood {
    pub(crate) fn unfinished_header() -> RawFlood {
        RawFlood::http2(header_frames(1, &field("x", &vec![b'x'; 10 << 20]), 0))
    }

    /// Each byte is an index into HPACK's static table.
    pub(crate) fn many_headers() -> RawFlood {
        RawFlood::http2(header_frames(1, &[0x90; 250_000], 0))
    }

    pub(crate) fn watches_with_large_headers() -> RawFlood {
        let block = [head(WATCH, GRPC), field("x", &vec![b'x'; 1 << 20])].concat();
        RawFlood::http2([1, 3, 5, 7].map(|id| header_frames(id, &block, END_HEADERS)).concat())
    }

    pub(crate) fn unfinished_watch_requests() -> RawFlood {
        RawFlood::streams(&head(WATCH, GRPC), &with_prefix(&vec![0; 900_000])[..899_999])
    }

    pub(crate) fn unread_renewals() -> RawFlood {
        let renewal = with_prefix(&LeaseKeepAliveRequest { id: 1 }.encode_to_vec());
        let head = head("/etcdserverpb.Lease/LeaseKeepAlive", GRPC);
        // A stream that exceeds its window would be reset.
        RawFlood::many_streams(&head, &renewal.repeat(125_000 / renewal.len()), 64)
    }

    pub(crate) fn unread_json_renewals() -> RawFlood {
        let head = head("/v3/lease/keepalive", "application/json");
        RawFlood::streams(&head, &br#"{"ID":"1"}"#.repeat(200_000))
    }

    /// The JSON is complete, and the lock is held by the first call.
    pub(crate) fn data_after_json_requests() -> RawFlood {
        let body = [&br#"{"name":"bA==","lease":"0"}"#[..], &vec![b' '; 2_000_000]].concat();
        RawFlood::streams(&head("/v3/lock/lock", "application/json"), &body)
    }

    /// Each response may send its first byte.
    pub(crate) fn unread_gets(key: &'static str) -> RawFlood {
        let get = RangeRequest { key: key.into(), ..Default::default() };
        let window = frame(SETTINGS, 0, 0, &[0, 4, 0, 0, 0, 1]);
        RawFlood::http2([window, calls("/etcdserverpb.KV/Range", &get, 1000)].concat())
    }

    /// Each is just too small to count as a large request.
    pub(crate) fn concurrent_puts() -> RawFlood {
        let put =
            PutRequest { key: "w".into(), value: vec![7; 32_000].into(), ..Default::default() };
        RawFlood::http2(calls("/etcdserverpb.KV/Put", &put, 250))
    }

    /// Each stream fills its window, and the request waits for memory or stalls.
    pub(crate) fn unfinished_puts() -> RawFlood {
        let head = head("/etcdserverpb.KV/Put", GRPC);
        RawFlood::many_streams(&head, &with_prefix(&vec![0; 1_000_000])[..125_000], 50)
    }

    pub(crate) fn unfinished_websocket_message() -> RawFlood {
        let length = 8_000_000_u64;
        // A masked text frame with a length of 64 bits. The mask is zero.
        let mut bytes = [&[0x81, 0xff][..], &length.to_be_bytes(), &[0; 4]].concat();
        bytes.resize(length as usize, b' ');
        RawFlood { is_websocket: true, bytes }
    }

    /// The member cannot send the pongs.
    pub(crate) fn websocket_pings() -> RawFlood {
        let ping = [&[0x89, 0x80 | 125][..], &[0; 4 + 125]].concat();
        RawFlood { is_websocket: true, bytes: ping.repeat(250_000) }
    }

    fn http2(bytes: Vec<u8>) -> RawFlood {
        RawFlood { is_websocket: false, bytes }
    }

    /// Four streams, which every connection may have. None ends.
    fn streams(head: &[u8], body: &[u8]) -> RawFlood {
        RawFlood::many_streams(head, body, 4)
    }

    fn many_streams(head: &[u8], body: &[u8], count: usize) -> RawFlood {
        let stream = |id| {
            let data = body.chunks(FRAME_BYTES).map(|part| frame(DATA, 0, id, part));
            [header_frames(id, head, END_HEADERS), data.collect::<Vec<_>>().concat()].concat()
        };
        RawFlood::http2((1..).step_by(2).take(count).flat_map(stream).collect())
    }

    /// Returns the connection, unless the member has closed it meanwhile.
    pub(crate) async fn send(&self, url: &str) -> Option<TcpStream> {
        let mut socket = connect(url).await;
        match self.is_websocket {
            true => upgrade(&mut socket).await.expect("a WebSocket"),
            false => exchange_settings(&mut socket).await.expect("HTTP/2"),
        }
        socket.write_all(&self.bytes).await.ok().map(|()| socket)
    }
}

/// Gives the member no window for responses, and waits for the window of its connection.
async fn exchange_settings(socket: &mut TcpStream) -> io::Result<()> {
    socket.write_all(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n").await?;
    socket.write_all(&frame(SETTINGS, 0, 0, &[0, 4, 0, 0, 0, 0])).await?;
    let mut header = [0; 9];
    while header[3] != WINDOW_UPDATE {
        socket.read_exact(&mut header).await?;
        socket.read_exact(&mut vec![0; usize::from(header[2])]).await?;
    }
    socket.write_all(&frame(SETTINGS, ACK, 0, &[])).await
}

async fn upgrade(socket: &mut TcpStream) -> io::Result<()> {
    let request = "GET /v3/watch HTTP/1.1\r\nHost: localhost\r\nConnection: upgrade\r\n\
        Upgrade: websocket\r\nSec-WebSocket-Version: 13\r\nSec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==\r\n\r\n";
    socket.write_all(request.as_bytes()).await?;
    let mut status = [0; 12];
    socket.read_exact(&mut status).await?;
    assert_eq!(&status, b"HTTP/1.1 101");
    Ok(())
}

fn calls(path: &str, request: &impl Message, count: u32) -> Vec<u8> {
    let (head, body) = (head(path, GRPC), with_prefix(&request.encode_to_vec()));
    let call = |id| [frame(HEADERS, END_HEADERS, id, &head), frame(DATA, END_STREAM, id, &body)];
    (0..count).flat_map(|nth| call(2 * nth + 1)).collect::<Vec<_>>().concat()
}

fn frame(kind: u8, flags: u8, stream: u32, payload: &[u8]) -> Vec<u8> {
    let [_, high, middle, low] = u32::try_from(payload.len()).expect("a frame").to_be_bytes();
    [&[high, middle, low, kind, flags][..], &stream.to_be_bytes(), payload].concat()
}

fn header_frames(stream: u32, block: &[u8], last_flags: u8) -> Vec<u8> {
    let last = (block.len() - 1) / FRAME_BYTES;
    let frames = block.chunks(FRAME_BYTES).enumerate().map(|(nth, part)| {
        let kind = if nth == 0 { HEADERS } else { CONTINUATION };
        frame(kind, if nth == last { last_flags } else { 0 }, stream, part)
    });
    frames.collect::<Vec<_>>().concat()
}

fn head(path: &str, content_type: &str) -> Vec<u8> {
    let fields =
        [(":method", "POST"), (":scheme", "http"), (":path", path), ("content-type", content_type)];
    fields.map(|(name, value)| field(name, value.as_bytes())).concat()
}

/// A literal that is not indexed (RFC 7541, 6.2.2).
fn field(name: &str, value: &[u8]) -> Vec<u8> {
    let mut bytes = vec![0];
    for string in [name.as_bytes(), value] {
        bytes.push(string.len().min(127) as u8);
        if let Some(rest) = string.len().checked_sub(127) {
            prost::encoding::encode_varint(rest as u64, &mut bytes);
        }
        bytes.extend_from_slice(string);
    }
    bytes
}
