//! Data to list, and clients that count the bytes of a response without keeping them.

use base64::prelude::{BASE64_STANDARD_NO_PAD, Engine as _};
use bytes::Bytes;
use etcd_proto::etcdserverpb as pb;
use etcd_proto::grpc_framing::{MessageReader, with_prefix};
use etcd_tests::wait::eventually;
use etcd_tests::{Client, Member, Outcome, RawClient, Scrape, http_client, wire};
use futures_util::{SinkExt as _, StreamExt as _};
use http::{Request, Response};
use http_body_util::{BodyExt as _, Full};
use hyper::body::Incoming;
use hyper::client::conn::{http1, http2};
use hyper_util::rt::{TokioExecutor, TokioIo};
use pb::request_op::Request as Op;
use prost::Message;
use tokio::net::TcpStream;
use tokio_tungstenite::client_async_with_config;
use tokio_tungstenite::tungstenite::protocol::WebSocketConfig;
use tonic::{Code, Status};

/// Without one, a member refuses a peer before it reads a message.
const HANDSHAKE: &str = r#"{"protocol": 2, "record": {"status": "Active", "history": {"origin": "Bootstrap"}}, "is_leader": false,
    "last": {"term": 0, "index": 0}, "urls": [], "receiver_ran": false, "is_copy": false,
    "incarnation": 7}"#;

pub(crate) const REFUSAL: &str = "etcdserver: memory budget exhausted, try again later";

pub(crate) fn txn(operations: impl IntoIterator<Item = Op>) -> pb::TxnRequest {
    let success = operations.into_iter().map(|op| pb::RequestOp { request: Some(op) }).collect();
    pb::TxnRequest { success, ..Default::default() }
}

pub(crate) fn put(key: &str, value: impl Into<Bytes>) -> Op {
    Op::RequestPut(pb::PutRequest {
        key: key.to_owned().into(),
        value: value.into(),
        ..Default::default()
    })
}

/// Puts `keys` keys, fifty in each revision. Their values differ only at the end.
pub(crate) fn fill(client: &Client, keys: usize, value_bytes: usize) {
    let value = |key: usize| format!("{}{:03}", "v".repeat(value_bytes - 3), key * 7 % 500);
    for first in (0..keys).step_by(50) {
        client
            .txn(txn((first..first + 50).map(|key| put(&format!("k/{key}"), value(key)))))
            .expect("a txn");
    }
}

/// The range of these keys.
pub(crate) fn everything() -> pb::RangeRequest {
    pb::RangeRequest { key: "k/".into(), range_end: "k0".into(), ..Default::default() }
}

pub(crate) const EVERYTHING_JSON: &str = r#"{"key":"ay8=","range_end":"azA="}"#;

/// The bytes that a pool of the budget holds.
pub(crate) fn used(member: &Member, pool: &str) -> f64 {
    Scrape::of(&member.client_url).value(&format!("etcd_budget_used_bytes{{pool=\"{pool}\"}}"))
}

pub(crate) fn wait_for_metric(member: &Member, series: &str, value: f64) {
    eventually(series, || {
        let scrape = Scrape::of(&member.client_url);
        (scrape.has(series) && scrape.value(series) == value).then_some(())
    });
}

/// Adds users with the role root and the password "secret", and enables authentication.
pub(crate) fn enable_auth(client: &Client, users: &[&str]) {
    for user in users {
        client.add_user(user, "secret").expect("a user");
        client.grant_role(user, "root").expect("a role");
    }
    client.enable_auth().expect("authentication");
}

/// The token of a user whose password is "secret".
pub(crate) fn log_in(member: &Member, user: &str) -> String {
    let login = [wire::bytes(1, user.as_bytes()), wire::bytes(2, b"secret")].concat();
    let outcome = RawClient::connect(&member.client_url).call("Auth/Authenticate", &login);
    let Outcome::Ok(messages) = outcome else { panic!("no token") };
    pb::AuthenticateResponse::decode(messages[0].clone()).expect("a response").token
}

pub(crate) fn debug_page(member: &Member) -> String {
    http_client::request("GET", &format!("{}/debug/memory", member.client_url), &[])
        .expect("a page")
        .body
}

pub(crate) async fn connect(url: &str) -> TcpStream {
    let socket = TcpStream::connect(url.trim_start_matches("http://")).await.expect("a connection");
    socket.set_nodelay(true).expect("a socket");
    socket
}

/// A request, which gets a connection of its own.
#[derive(Clone)]
pub(crate) struct Call {
    url: String,
    path: String,
    metadata: Vec<(&'static str, String)>,
    pub(crate) body: Bytes,
}

impl Call {
    pub(crate) fn grpc(url: &str, method: &str, message: &impl Message) -> Call {
        Call::http(url, &format!("/etcdserverpb.{method}"), with_prefix(&message.encode_to_vec()))
    }

    pub(crate) fn http(url: &str, path: &str, body: impl Into<Bytes>) -> Call {
        Call { url: url.to_owned(), path: path.to_owned(), metadata: Vec::new(), body: body.into() }
    }

    /// A call that another member of the cluster would make.
    pub(crate) fn from_peer(member: &Member, path: &str, message: &impl Message) -> Call {
        let header = member.client().status().expect("a status").header.expect("a header");
        Call::http(&member.peer_url, path, with_prefix(&message.encode_to_vec()))
            .with_metadata("x-etcd-cluster-id", format!("{:x}", header.cluster_id))
            .with_metadata("x-raft-to", format!("{:x}", header.member_id))
            .with_metadata("x-raft-handshake-bin", BASE64_STANDARD_NO_PAD.encode(HANDSHAKE))
    }

    pub(crate) fn with_metadata(mut self, name: &'static str, value: String) -> Call {
        self.metadata.push((name, value));
        self
    }

    /// Waits for the headers of the response.
    pub(crate) async fn open(self) -> Response<Incoming> {
        let (socket, body) = (TokioIo::new(connect(&self.url).await), Full::new(self.body));
        if self.path.contains("pb.") {
            let mut builder = http2::Builder::new(TokioExecutor::new());
            let (mut sender, connection) = builder
                .initial_stream_window_size(256 << 10)
                .handshake(socket)
                .await
                .expect("HTTP/2");
            tokio::spawn(connection);
            let mut request =
                Request::post(self.url + &self.path).header("content-type", "application/grpc");
            for (name, value) in self.metadata {
                request = request.header(name, value);
            }
            return sender
                .send_request(request.body(body).expect("a request"))
                .await
                .expect("a response");
        }
        let (mut sender, connection) = http1::handshake(socket).await.expect("HTTP/1");
        tokio::spawn(connection);
        let method = if self.path.starts_with("/v3/") { "POST" } else { "GET" };
        let request = Request::builder().method(method).uri(self.path).header("host", "localhost");
        sender.send_request(request.body(body).expect("a request")).await.expect("a response")
    }

    /// The code with which a gRPC call ends.
    pub(crate) async fn code(self) -> Code {
        let (head, body) = self.open().await.into_parts();
        if let Some(status) = Status::from_header_map(&head.headers) {
            return status.code();
        }
        let body = body.collect().await.expect("an unbroken response");
        body.trailers().and_then(Status::from_header_map).expect("a status").code()
    }

    /// Sends the body as a message on a WebSocket, and returns the first message of the response.
    pub(crate) async fn over_websocket(self) -> String {
        let config = WebSocketConfig::default().max_message_size(None);
        let (url, socket) = (format!("ws://localhost{}", self.path), connect(&self.url).await);
        let (mut socket, _) =
            client_async_with_config(url, socket, Some(config)).await.expect("a WebSocket");
        socket.send(self.body.into()).await.expect("the member reads it");
        socket.next().await.expect("a response").expect("a message").to_string()
    }

    /// Reads the first messages of a gRPC stream, which stays open until its body is dropped. There are fewer after a refusal.
    pub(crate) async fn messages<M: Message + Default>(self, count: usize) -> (Vec<M>, Incoming) {
        let mut body = self.open().await.into_body();
        let (mut reader, mut messages) = (MessageReader::default(), Vec::new());
        while messages.len() < count {
            let frame = body.frame().await.expect("an open stream").expect("an unbroken response");
            if let Some(status) = frame.trailers_ref().and_then(Status::from_header_map) {
                assert_eq!((status.code(), status.message()), (Code::Unavailable, REFUSAL));
                break;
            }
            reader.push(frame.into_data().expect("no status"));
            while let Some(message) = reader.next_message() {
                messages.push(M::decode(message).expect("a message"));
            }
        }
        (messages, body)
    }

    /// Like [`Call::messages`], for the lines of a JSON stream.
    pub(crate) async fn lines(self, count: usize) -> (Vec<serde_json::Value>, Incoming) {
        let (mut body, mut text, mut lines) = (self.open().await.into_body(), Vec::new(), 0);
        while lines < count
            && let Some(frame) = body.frame().await
        {
            let data = frame.expect("an unbroken response").into_data().expect("no trailers");
            lines += data.split(|byte| *byte == b'\n').count() - 1;
            text.extend_from_slice(&data);
        }
        let values = serde_json::Deserializer::from_slice(&text).into_iter();
        let mut values: Vec<serde_json::Value> =
            values.take(count).map(|value| value.expect("JSON")).collect();
        let refusal = values.pop_if(|last| last["error"]["message"] == REFUSAL);
        assert!(refusal.is_some() || values.len() == count, "it ends with {:?}", values.last());
        (values, body)
    }

    /// Reads the response to its end, or `enough` bytes of it. Returns how many there were, or `None`
    /// for the refusal of the budget. Any other outcome fails the test.
    pub(crate) async fn read(self, enough: usize) -> Option<usize> {
        let (head, mut body) = self.open().await.into_parts();
        if head.status != 200 {
            let text = body.collect().await.expect("a body").to_bytes();
            assert!(
                head.status == 503 && String::from_utf8_lossy(&text).contains(REFUSAL),
                "{text:?}"
            );
            return None;
        }
        let (mut bytes, mut status) = (0, Status::from_header_map(&head.headers));
        while status.is_none()
            && bytes < enough
            && let Some(frame) = body.frame().await
        {
            let frame = frame.expect("an unbroken response");
            bytes += frame.data_ref().map_or(0, Bytes::len);
            status = frame.trailers_ref().and_then(Status::from_header_map);
        }
        let Some(status) = status.filter(|status| status.code() != Code::Ok) else {
            return Some(bytes);
        };
        assert_eq!((status.code(), status.message()), (Code::Unavailable, REFUSAL));
        None
    }
}
