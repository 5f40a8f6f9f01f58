//! The chunks and WebSocket frames of streams are those of etcd, since clients and proxies rely on them.

use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::TcpStream;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use etcd_tests::process::server_is_ours;
use etcd_tests::wait::{PATIENCE, eventually};
use etcd_tests::{Fixture, Member, Scrape};
use serde_json::Value;

/// Watches all keys, with their previous values.
const WATCH: &str = r#"{"create_request":{"key":"AA==","range_end":"AA==","prev_kv":true}}"#;
const VALUE_BYTES: [usize; 7] = [500, 1300, 1500, 3500, 30_000, 40_000, 300_000];
/// The first bytes of frames that end their message.
const TEXT: u8 = 0x81;
const CLOSE: u8 = 0x88;
const PING: u8 = 0x89;
const PONG: u8 = 0x8a;

/// An HTTP/1.1 connection after the head of its response.
struct Connection {
    socket: BufReader<TcpStream>,
    head: String,
}

impl Connection {
    fn post(member: &Member, path: &str, body: &str) -> Connection {
        let rest = format!("Content-Length: {}\r\n\r\n{body}", body.len());
        Connection::open(member, &format!("POST /v3/{path}"), &rest)
    }

    fn websocket(member: &Member, path: &str) -> Connection {
        let rest = "Connection: Upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Version: 13\r\n\
                    Sec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==\r\n\r\n";
        Connection::open(member, &format!("GET /v3/{path}"), rest)
    }

    /// A WebSocket whose watcher is created.
    fn watching(member: &Member) -> Connection {
        let mut socket = Connection::websocket(member, "watch");
        socket.send(TEXT, WATCH.as_bytes());
        assert_eq!(socket.message()["result"]["created"], true);
        socket
    }

    fn open(member: &Member, request: &str, rest: &str) -> Connection {
        let address = member.client_url.strip_prefix("http://").expect("a plain URL");
        let mut socket = TcpStream::connect(address).expect("the member listens");
        socket.set_read_timeout(Some(PATIENCE)).expect("a time limit");
        let request = format!("{request} HTTP/1.1\r\nHost: {address}\r\n{rest}");
        socket.write_all(request.as_bytes()).expect("the request is sent");
        let mut socket = BufReader::new(socket);
        let mut head = String::new();
        while socket.read_line(&mut head).expect("a response") > "\r\n".len() {}
        Connection { socket, head }
    }

    fn take(&mut self, len: usize) -> Vec<u8> {
        let mut bytes = vec![0; len];
        self.socket.read_exact(&mut bytes).expect("an open connection");
        bytes
    }

    fn chunk(&mut self) -> Vec<u8> {
        let mut line = String::new();
        self.socket.read_line(&mut line).expect("a chunk");
        let chunk = self.take(usize::from_str_radix(line.trim(), 16).expect("a chunk's length"));
        assert_eq!(self.take(2), b"\r\n");
        chunk
    }

    /// The next line of a stream, which must be one chunk, except for the newline of a long line.
    fn line(&mut self) -> Value {
        let chunk = self.chunk();
        let text = chunk.trim_ascii_end();
        let line = serde_json::from_slice(text).expect("a chunk is a whole message");
        assert_eq!(chunk.ends_with(b"\n"), text.len() < 2048, "a line of {} bytes", text.len());
        if !chunk.ends_with(b"\n") {
            assert_eq!(self.chunk(), b"\n");
        }
        line
    }

    /// Sends a short frame, with a mask of zeros.
    fn send(&mut self, kind: u8, payload: &[u8]) {
        let len = u8::try_from(payload.len()).ok().filter(|len| *len < 126).expect("a short frame");
        let frame = [&[kind, 0x80 | len, 0, 0, 0, 0], payload].concat();
        self.socket.get_mut().write_all(&frame).expect("an open connection");
    }

    /// The first byte of the next frame, and its payload.
    fn frame(&mut self) -> (u8, Vec<u8>) {
        let head = self.take(2);
        let len = match head[1] {
            126 => self.take(2),
            127 => self.take(8),
            len => vec![len],
        };
        (head[0], self.take(len.into_iter().fold(0, |len, byte| len << 8 | usize::from(byte))))
    }

    /// The next message, which must be one frame.
    fn message(&mut self) -> Value {
        let (kind, text) = self.frame();
        assert_eq!(kind, TEXT, "a frame of {} bytes is not a whole message", text.len());
        assert!(text.ends_with(b"}"));
        serde_json::from_slice(&text).expect("JSON")
    }
}

fn event_count(message: &Value) -> usize {
    message["result"]["events"].as_array().map_or(0, Vec::len)
}

/// Checks that `next` returns each event of a watch, up to a message of 5 MB.
fn check_events(member: &Member, mut next: impl FnMut() -> Value) {
    let client = member.client();
    let lens = VALUE_BYTES.into_iter().chain([1_200_000; 4]);
    for (key, len) in lens.clone().enumerate() {
        let value = "v".repeat(len);
        client.put(&format!("k{key}"), &value).expect("a put");
        assert!(next()["result"]["events"][0]["kv"]["value"] == BASE64_STANDARD.encode(value));
    }
    client.delete_prefix("k").expect("a delete");
    assert_eq!(event_count(&next()), lens.count());
}

#[test]
fn a_message_of_a_stream_is_one_chunk_and_a_long_one_has_its_newline_apart() {
    let fixture = Fixture::new();
    let member = fixture.start(&[]);
    let mut watch = Connection::post(&member, "watch", WATCH);
    assert_eq!(watch.line()["result"]["created"], true);
    check_events(&member, || watch.line());
}

#[test]
fn a_message_on_a_websocket_is_one_frame() {
    let fixture = Fixture::new();
    let member = fixture.start(&[]);
    let mut watch = Connection::watching(&member);
    check_events(&member, || watch.message());
}

#[test]
fn a_message_of_a_snapshot_is_one_chunk() {
    let fixture = Fixture::new();
    let member = fixture.start(&[]);
    member.client().put("key", &"v".repeat(200_000)).expect("a put");
    let mut stream = Connection::post(&member, "maintenance/snapshot", "{}");
    let lines = std::iter::repeat_with(|| stream.line());
    let count = lines.take_while(|line| !line["result"]["remaining_bytes"].is_null()).count();
    assert!(count > 1, "{count}");
}

#[test]
fn every_stream_is_chunked_and_tells_nginx_not_to_buffer() {
    let fixture = Fixture::new();
    let member = fixture.start(&[]);
    for (path, body) in [
        ("watch", WATCH),
        ("maintenance/snapshot", "{}"),
        ("lease/keepalive", r#"{"ID":5}"#),
        // This one ends without a message, and the next one fails before its first.
        ("lease/keepalive", ""),
        ("election/observe", r#"{"name":"YQ=="}"#),
    ] {
        let timeout = if path == "election/observe" { "Grpc-Timeout: 100m\r\n" } else { "" };
        let rest = format!("{timeout}Content-Length: {}\r\n\r\n{body}", body.len());
        let head = Connection::open(&member, &format!("POST /v3/{path}"), &rest).head;
        assert!(head.contains("Transfer-Encoding: chunked"), "{path}: {head}");
        assert_eq!(head.contains("X-Accel-Buffering: no"), server_is_ours(), "{path}: {head}");
    }
}

#[test]
fn pings_and_a_close_frame_are_answered() {
    let fixture = Fixture::new();
    let member = fixture.start(&[]);
    let mut socket = Connection::websocket(&member, "watch");
    socket.send(PING, b"before the first request");
    assert_eq!(socket.frame(), (PONG, b"before the first request".into()));
    socket.send(TEXT, WATCH.as_bytes());
    socket.message();
    for data in [b"1", b"2"] {
        socket.send(PING, data);
    }
    assert_eq!([socket.frame(), socket.frame()], [b"1", b"2"].map(|data| (PONG, data.into())));
    socket.send(CLOSE, b"\x03\xe8a reason");
    assert_eq!(socket.frame(), (CLOSE, b"\x03\xe8".into()));
}

#[test]
fn while_memory_is_short_an_event_waits_and_stays_one_frame() {
    // etcd has no memory limit.
    if !server_is_ours() {
        return;
    }
    const KEYS: usize = 8;
    let fixture = Fixture::new();
    let member = fixture.start(&["--memory-limit=128MiB", "--stalled-client-timeout=0"]);
    let client = member.client();
    for key in 0..KEYS {
        client.put(&format!("k{key}"), &"v".repeat(1_000_000)).expect("a put");
    }
    // Their messages are longer than a socket's buffers, and together exceed the pool.
    let sockets = [(); 5].map(|()| Connection::watching(&member));
    client.delete_prefix("k").expect("a delete");
    eventually("a message that waits", || {
        let scrape = Scrape::of(&member.client_url);
        (scrape.value("etcd_budget_waiting{pool=\"json\"}") > 0.0).then_some(())
    });
    std::thread::scope(|scope| {
        for mut socket in sockets {
            scope.spawn(move || assert_eq!(event_count(&socket.message()), KEYS));
        }
    });
}

#[test]
fn a_websocket_message_over_the_limit_gets_an_error_and_a_close_frame() {
    // etcd reads a message of any length.
    if !server_is_ours() {
        return;
    }
    let fixture = Fixture::new();
    let member = fixture.start(&[]);
    let mut socket = Connection::watching(&member);
    let len = 20_u64 << 20;
    let frame = [&[TEXT, 0xff][..], &len.to_be_bytes(), &vec![0; 4 + len as usize]].concat();
    socket.socket.get_mut().write_all(&frame).expect("the member reads all of it");
    assert_eq!(socket.message()["error"]["code"], 8);
    assert_eq!(socket.frame(), (CLOSE, 1009_u16.to_be_bytes().into()));
}

#[test]
fn a_connection_stays_usable_after_a_request_whose_last_chunk_is_late() {
    let fixture = Fixture::new();
    let member = fixture.start(&[]);
    let address = member.client_url.strip_prefix("http://").expect("a plain URL");
    let mut socket = BufReader::new(TcpStream::connect(address).expect("the member listens"));
    socket.get_ref().set_read_timeout(Some(PATIENCE)).expect("a time limit");
    let key = r#"{"key":"aw=="}"#;
    for (request, body, status) in [
        ("POST /v3/kv/put", key, 200),
        ("POST /v3/kv/put", "}", 400),
        ("POST /v3/nothing", key, 404),
        ("POST /nothing", key, 404),
        ("PUT /v3/kv/range", key, 501),
        ("OPTIONS /v3/kv/range", key, 200),
        ("GET /version", key, 200),
    ] {
        let head = format!("{request} HTTP/1.1\r\nHost: {address}\r\nTransfer-Encoding: chunked");
        let start = format!("{head}\r\n\r\n{:x}\r\n{body}\r\n", body.len());
        socket.get_mut().write_all(start.as_bytes()).expect("an open connection");
        // The member has had the time to answer.
        member.client().put("other", "").expect("a put");
        socket.get_mut().write_all(b"0\r\n\r\n").expect("an open connection");
        let mut head = String::new();
        while socket.read_line(&mut head).expect("a response") > "\r\n".len() {}
        assert!(head.starts_with(&format!("HTTP/1.1 {status} ")), "{request}: {head}");
        let len = head.lines().find_map(|line| line.strip_prefix("Content-Length: "));
        let len = len.expect("a length").parse().expect("a number");
        socket.read_exact(&mut vec![0; len]).expect("the body");
    }
}

#[test]
fn a_connection_stays_usable_after_a_stream_that_ends_before_its_requests() {
    // etcd sends its response only at the end of the requests.
    if !server_is_ours() {
        return;
    }
    let fixture = Fixture::new();
    let member = fixture.start(&[]);
    let start = "Transfer-Encoding: chunked\r\n\r\n9\r\n{\"ID\":5}}\r\n";
    let mut stream = Connection::open(&member, "POST /v3/lease/keepalive", start);
    assert_eq!(stream.line()["result"]["ID"], "5");
    assert_eq!(stream.chunk(), b"");
    let next = b"0\r\n\r\nGET /version HTTP/1.1\r\nHost: localhost\r\n\r\n";
    stream.socket.get_mut().write_all(next).expect("an open connection");
    assert_eq!(stream.take(12), b"HTTP/1.1 200");
}
