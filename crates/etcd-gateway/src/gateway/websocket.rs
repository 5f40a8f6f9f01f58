//! Gateway calls over a WebSocket, for browsers. Incoming messages form the JSON request body, and
//! each line of the response is sent as one message.

mod message_writer;
mod receive_budget;

use std::convert::Infallible;
use std::io::ErrorKind;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use axum::body::Body;
use axum::extract::Request;
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use etcd_budget::{Budget, Client, Pool};
use etcd_transport::{Upgraded, pending_upgrade};
use futures_util::{FutureExt as _, StreamExt, stream};
use http::request::Parts;
use http::{HeaderMap, HeaderName, HeaderValue, Method, StatusCode, header};
use tokio::io::{Join, ReadHalf, Sink, WriteHalf};
use tokio::sync::{broadcast, mpsc};
use tokio::time::timeout;
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::error::ProtocolError;
use tokio_tungstenite::tungstenite::handshake::derive_accept_key;
use tokio_tungstenite::tungstenite::protocol::frame::coding::CloseCode;
use tokio_tungstenite::tungstenite::protocol::{CloseFrame, Role, WebSocketConfig};
use tokio_tungstenite::tungstenite::{Error, Message};
use tonic::Code;

use crate::Gateway;
use crate::gateway::client;
use crate::gateway::error::GatewayError;
use crate::gateway::metadata;
use crate::gateway::websocket::message_writer::MessageWriter;
use crate::gateway::websocket::receive_budget::CountedSocket;
use crate::http_methods::text;

/// The number of incoming messages that are buffered for the call.
const QUEUE_CAPACITY: usize = 1;
/// Of more unanswered pings, only the newest get a pong (RFC 6455, section 5.5.3).
const MAX_PINGS: usize = 8;
/// The buffer that every socket keeps.
const READ_BUFFER_BYTES: usize = 8 << 10;
/// The authorization scheme, which is also the WebSocket subprotocol.
const BEARER: &str = "Bearer";
/// The name of the cookie with the auth token.
const COOKIE: &str = "token";
/// The header and the mask of a client's ping or pong.
const CONTROL_FRAME_BYTES: usize = 6;
/// How long the rest of a message over the limit is read, and how much of it.
const LINGER_TIME: Duration = Duration::from_secs(30);
const LINGER_BYTES: usize = 1 << 30;
/// The only version of the protocol (RFC 6455).
const VERSION: &str = "13";

/// The library only reads. What it writes is discarded, because [`MessageWriter`] sends all frames.
type Reader = WebSocketStream<Join<CountedSocket<ReadHalf<Upgraded>>, Sink>>;
type Writer = MessageWriter<WriteHalf<Upgraded>>;

/// Why no more messages are read.
enum ReadEnd {
    /// The client has sent a close frame.
    Closed(Option<CloseFrame>),
    /// The budget has no room for a message of the client.
    NoRoom,
    /// A message of the client is over the limit.
    TooLong,
    /// The client has broken the protocol.
    Malformed,
    /// The connection has ended.
    Failed,
}

/// Whether a request asks for a WebSocket.
pub(crate) fn is_upgrade(headers: &HeaderMap) -> bool {
    has_token(headers, &header::CONNECTION, "upgrade")
        && has_token(headers, &header::UPGRADE, "websocket")
}

fn has_token(headers: &HeaderMap, name: &HeaderName, token: &str) -> bool {
    tokens(headers, name).any(|found| found.eq_ignore_ascii_case(token))
}

fn tokens<'h>(headers: &'h HeaderMap, name: &HeaderName) -> impl Iterator<Item = &'h str> {
    let values = headers.get_all(name).iter().filter_map(|value| value.to_str().ok());
    values.flat_map(|value| value.split(',')).map(str::trim)
}

/// Upgrades the connection and runs the call on it.
pub(crate) async fn serve(gateway: Gateway, path: String, request: Request) -> Response {
    let (mut parts, _) = request.into_parts();
    let (Some(headers), Some(upgrade)) = (accept(&parts), pending_upgrade(&mut parts)) else {
        return handshake_error(&parts.method);
    };
    let call = call_parts(&parts);
    tokio::spawn(async move {
        if let Some(socket) = upgrade.await {
            run_call(gateway, path, call, socket).await;
        }
    });
    (StatusCode::SWITCHING_PROTOCOLS, headers).into_response()
}

/// The headers of the response to a valid handshake.
fn accept(handshake: &Parts) -> Option<HeaderMap> {
    let request = &handshake.headers;
    if handshake.method != Method::GET || request.get(header::SEC_WEBSOCKET_VERSION)? != VERSION {
        return None;
    }
    let key = derive_accept_key(request.get(header::SEC_WEBSOCKET_KEY)?.as_bytes());
    let mut headers = HeaderMap::from_iter([
        (header::CONNECTION, HeaderValue::from_static("upgrade")),
        (header::UPGRADE, HeaderValue::from_static("websocket")),
        (header::SEC_WEBSOCKET_ACCEPT, key.try_into().ok()?),
    ]);
    if tokens(request, &header::SEC_WEBSOCKET_PROTOCOL).any(|protocol| protocol == BEARER) {
        headers.insert(header::SEC_WEBSOCKET_PROTOCOL, HeaderValue::from_static(BEARER));
    }
    Some(headers)
}

/// The response to an invalid handshake.
fn handshake_error(method: &Method) -> Response {
    let status = match *method {
        Method::GET => StatusCode::BAD_REQUEST,
        _ => StatusCode::METHOD_NOT_ALLOWED,
    };
    let reason = status.canonical_reason().unwrap_or_default();
    let mut response = text(status, format!("{reason}\n")).into_response();
    let version = HeaderValue::from_static(VERSION);
    response.headers_mut().insert(header::SEC_WEBSOCKET_VERSION, version);
    response
}

/// Whether a handshake has a token for the call.
pub(crate) fn has_auth_token(handshake: &HeaderMap) -> bool {
    has_token(handshake, &header::SEC_WEBSOCKET_PROTOCOL, BEARER) || cookie(handshake).is_some()
}

/// Builds the request head of the call. It takes only `Origin`, `Referer` and the token from the
/// handshake. A browser can send the token as a subprotocol or in a cookie.
fn call_parts(handshake: &Parts) -> Parts {
    let mut headers = HeaderMap::new();
    if let Some(protocols) = handshake.headers.get(header::SEC_WEBSOCKET_PROTOCOL) {
        let protocols = String::from_utf8_lossy(protocols.as_bytes());
        let token = protocols.split_once("Bearer,").map(|(_, token)| token.trim_matches(' '));
        let token = token.map(|token| format!("{BEARER} {token}")).unwrap_or_default();
        if let Ok(token) = HeaderValue::try_from(token) {
            headers.insert(header::AUTHORIZATION, token);
        }
    }
    for name in [header::ORIGIN, header::REFERER] {
        if let Some(value) = handshake.headers.get(&name) {
            headers.insert(name, value.clone());
        }
    }
    if let Some(token) = cookie(&handshake.headers)
        && let Ok(token) = HeaderValue::try_from(format!("{BEARER} {token}"))
    {
        headers.insert(header::AUTHORIZATION, token);
    }
    let (mut parts, ()) = http::Request::post("/").body(()).expect("valid").into_parts();
    parts.headers = headers;
    parts.extensions = handshake.extensions.clone();
    parts
}

/// The value of the first `token` cookie.
fn cookie(headers: &HeaderMap) -> Option<String> {
    let cookies = headers.get_all(header::COOKIE).iter().filter_map(|value| value.to_str().ok());
    let mut pairs = cookies.flat_map(|line| line.split(';')).filter_map(|pair| {
        let (name, value) = pair.trim().split_once('=')?;
        (name == COOKIE).then(|| value.trim_matches('"').to_owned())
    });
    pairs.next()
}

/// Runs the call until it ends or the client closes the socket. As in etcd, no close frame is sent
/// when the call ends.
async fn run_call(gateway: Gateway, path: String, call: Parts, socket: Upgraded) {
    let (budget, client) = (gateway.budget.clone(), client(metadata::remote(&call)));
    let (received, limit) = (Arc::default(), gateway.json_limit);
    let memory = budget.reservation(Pool::Streams, client.clone());
    let (read_half, write_half) = tokio::io::split(socket);
    let read_half = CountedSocket::new(read_half, Arc::clone(&received), memory);
    let config = WebSocketConfig::default()
        .read_buffer_size(READ_BUFFER_BYTES)
        .write_buffer_size(0)
        .max_message_size(Some(limit))
        .max_frame_size(Some(limit));
    let read_only = tokio::io::join(read_half, tokio::io::sink());
    let mut reader = Reader::from_raw_socket(read_only, Role::Server, Some(config)).await;
    let mut writer = MessageWriter::new(write_half);
    let (ping_sender, pings) = broadcast::channel(MAX_PINGS);
    let (sender, receiver) = mpsc::channel(QUEUE_CAPACITY);
    let messages = stream::unfold(receiver, async |mut receiver: mpsc::Receiver<Bytes>| {
        let message = receiver.recv().await?;
        Some((Ok::<_, Infallible>(message), receiver))
    });
    let response = gateway.handle(&path, call, Body::from_stream(messages));
    let chunks = response.map(|response| response.into_body().into_data_stream()).flatten_stream();
    let end = tokio::select! {
        _ = writer.write_lines(chunks, pings) => return,
        end = read(&mut reader, &received, sender, &ping_sender) => end,
    };
    match (end, writer.between_messages()) {
        (ReadEnd::Closed(frame), Some(writer)) => writer.close(frame.map(|it| it.code)).await,
        (ReadEnd::NoRoom, Some(writer)) => refuse(reader, writer, limit, &budget, &client).await,
        (ReadEnd::NoRoom, None) => budget.report(Pool::Streams.name(), &client),
        (ReadEnd::TooLong, Some(writer)) => {
            let error = GatewayError::too_long(limit);
            writer.fail(error.line().trim_ascii_end(), CloseCode::Size).await;
            linger(reader).await;
        }
        (ReadEnd::Malformed, Some(writer)) => writer.close(Some(CloseCode::Protocol)).await,
        (_, None) | (ReadEnd::Failed, _) => {}
    }
}

/// Reads on until the client closes the socket. One that is still sending would see a reset in place of the error.
async fn linger(mut reader: Reader) {
    let _ = timeout(LINGER_TIME, reader.get_mut().reader_mut().discard(LINGER_BYTES)).await;
}

/// Discards the rest of a message during the delay: a client that is still sending would see a reset in
/// place of the refusal.
async fn refuse(
    mut reader: Reader,
    writer: Writer,
    limit: usize,
    budget: &Budget,
    client: &Client,
) {
    let mut refusal = pin!(budget.refuse(Pool::Streams, client));
    let error = tokio::select! {
        error = &mut refusal => error,
        _ = reader.get_mut().reader_mut().discard(limit) => refusal.await,
    };
    let line = GatewayError::new(Code::Unavailable, error.to_string()).line();
    writer.fail(line.trim_ascii_end(), CloseCode::Again).await;
}

/// Forwards the client's messages to the call, and its pings to the writer.
async fn read(
    reader: &mut Reader,
    received: &AtomicUsize,
    sender: mpsc::Sender<Bytes>,
    pings: &broadcast::Sender<Bytes>,
) -> ReadEnd {
    loop {
        let data = match reader.next().await {
            Some(Ok(message @ (Message::Text(_) | Message::Binary(_)))) => message.into_data(),
            // These may come between the fragments of a message.
            Some(Ok(message @ (Message::Ping(_) | Message::Pong(_)))) => {
                let bytes = CONTROL_FRAME_BYTES + message.len();
                received.store(received.load(Relaxed).saturating_sub(bytes), Relaxed);
                if let Message::Ping(data) = message {
                    // A slice would keep the whole read buffer. The writer receives as long as this runs.
                    let _ = pings.send(Bytes::copy_from_slice(&data));
                }
                continue;
            }
            Some(Ok(Message::Close(frame))) => return ReadEnd::Closed(frame),
            Some(Err(Error::Io(error))) if error.kind() == ErrorKind::OutOfMemory => {
                return ReadEnd::NoRoom;
            }
            Some(Err(Error::Capacity(_))) => return ReadEnd::TooLong,
            Some(Err(Error::Protocol(ProtocolError::ResetWithoutClosingHandshake))) => {
                return ReadEnd::Failed;
            }
            Some(Err(Error::Protocol(_) | Error::Utf8(_))) => return ReadEnd::Malformed,
            _ => return ReadEnd::Failed,
        };
        received.store(0, Relaxed);
        // The newline separates messages, and terminates a top-level number.
        let data = Bytes::from([&data[..], b"\n"].concat());
        // A call that has stopped reading may still send responses.
        let _ = sender.send(data).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn token(headers: &[(&str, &str)]) -> String {
        let mut request = http::Request::get("/v3/watch");
        for (name, value) in headers {
            request = request.header(*name, *value);
        }
        let parts = call_parts(&request.body(()).expect("valid").into_parts().0);
        let token = parts.headers.get(header::AUTHORIZATION);
        token.map(|token| token.to_str().expect("text").to_owned()).unwrap_or_default()
    }

    #[test]
    fn the_token_comes_from_the_subprotocol_or_a_cookie() {
        assert_eq!(token(&[]), "");
        assert_eq!(token(&[("authorization", "x")]), "");
        assert_eq!(token(&[("sec-websocket-protocol", "Bearer, a.1")]), "Bearer a.1");
        assert_eq!(token(&[("sec-websocket-protocol", "Bearer,a.1")]), "Bearer a.1");
        assert_eq!(token(&[("cookie", "x=1; token=a.1; y=2")]), "Bearer a.1");
        let both = [("sec-websocket-protocol", "Bearer, a"), ("cookie", "token=b")];
        assert_eq!(token(&both), "Bearer b");
    }

    #[test]
    fn an_upgrade_needs_both_headers() {
        let is_upgrade = |connection: &'static str, upgrade: &'static str| {
            let mut headers = HeaderMap::new();
            headers.insert(header::CONNECTION, HeaderValue::from_static(connection));
            headers.insert(header::UPGRADE, HeaderValue::from_static(upgrade));
            is_upgrade(&headers)
        };
        assert!(is_upgrade("keep-alive, Upgrade", "WebSocket"));
        assert!(!is_upgrade("keep-alive", "websocket"));
        assert!(!is_upgrade("upgrade", "h2c"));
    }
}
