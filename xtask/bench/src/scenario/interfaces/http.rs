//! The jobs that speak HTTP/1.1: JSON, WebSockets and the probes.

use anyhow::{Context, Result, ensure};
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use bytes::Bytes;
use futures_util::{SinkExt as _, StreamExt as _};
use http::{Method, Request, header};
use http_body_util::{BodyExt as _, Full};
use hyper::body::Incoming;
use hyper::client::conn::http1::{SendRequest, handshake};
use hyper_util::rt::TokioIo;
use serde_json::{Value, json};
use tokio_tungstenite::tungstenite::Message;

use super::caller::Caller;
use super::grpc::new_lease;
use crate::client::tonic_connection::dial;

struct Connection(SendRequest<Full<Bytes>>);

impl Connection {
    async fn open(caller: &Caller<'_>) -> Result<Connection> {
        let stream = dial(caller.target.address(caller.number)).await?;
        let (sender, connection) = handshake(TokioIo::new(stream)).await?;
        // The sender gets the error when the connection closes.
        tokio::spawn(connection);
        Ok(Connection(sender))
    }

    async fn send(&mut self, method: Method, path: &str, body: String) -> Result<Incoming> {
        let request = Request::builder().method(method).uri(path).header(header::HOST, "localhost");
        self.0.ready().await?;
        let response = self.0.send_request(request.body(body.into())?).await?;
        ensure!(response.status().is_success(), "{path}: {}", response.status());
        Ok(response.into_body())
    }

    async fn post(&mut self, path: &str, request: Value) -> Result<Value> {
        let body = self.send(Method::POST, path, request.to_string()).await?;
        Ok(serde_json::from_slice(&body.collect().await?.to_bytes())?)
    }

    /// Returns the value as JSON has it.
    async fn put(&mut self, caller: &mut Caller<'_>) -> Result<String> {
        let (key, value) = (encode(caller.own_key()), encode(caller.value()));
        let response = self.post("/v3/kv/put", json!({"key": key, "value": value})).await?;
        ensure!(response["header"]["revision"].is_string(), "{response}");
        Ok(value)
    }
}

pub(super) async fn put(mut caller: Caller<'_>) -> Result<()> {
    let mut connection = Connection::open(&caller).await?;
    while caller.goes_on().await {
        connection.put(&mut caller).await?;
    }
    Ok(())
}

pub(super) async fn get(mut caller: Caller<'_>) -> Result<()> {
    let mut connection = Connection::open(&caller).await?;
    let value = connection.put(&mut caller).await?;
    while caller.goes_on().await {
        let response =
            connection.post("/v3/kv/range", json!({"key": encode(caller.own_key())})).await?;
        ensure!(response["kvs"][0]["value"] == value, "the value is wrong");
    }
    Ok(())
}

pub(super) async fn list(mut caller: Caller<'_>) -> Result<()> {
    let mut connection = Connection::open(&caller).await?;
    while caller.goes_on().await {
        let (key, end, count) = caller.stored_range();
        let request = json!({"key": encode(key), "range_end": encode(end)});
        let response = connection.post("/v3/kv/range", request).await?;
        ensure!(response["kvs"].as_array().map(Vec::len) == Some(count), "keys are missing");
    }
    Ok(())
}

pub(super) async fn renew(mut caller: Caller<'_>) -> Result<()> {
    let lease = new_lease(&caller.connect().await?).await?.to_string();
    let mut connection = Connection::open(&caller).await?;
    while caller.goes_on().await {
        let response = connection.post("/v3/lease/keepalive", json!({"ID": lease})).await?;
        ensure!(response["result"]["TTL"].is_string(), "{response}");
    }
    Ok(())
}

pub(super) async fn watch_event(caller: Caller<'_>) -> Result<()> {
    let mut connection = Connection::open(&caller).await?;
    let mut body = connection.send(Method::POST, "/v3/watch", watch_request(&caller)).await?;
    let next_line = async || {
        let mut line = Vec::new();
        while !line.ends_with(b"\n") {
            let frame = body.frame().await.context("the watch has ended")??;
            line.extend(frame.into_data().unwrap_or_default());
        }
        Ok(line.into())
    };
    put_and_watch(caller, next_line).await
}

pub(super) async fn websocket_event(caller: Caller<'_>) -> Result<()> {
    let address = caller.target.address(caller.number);
    let url = format!("ws://{address}/v3/watch");
    let (mut socket, _) = tokio_tungstenite::client_async(url, dial(address).await?).await?;
    socket.send(Message::text(watch_request(&caller))).await?;
    let next_message =
        async || Ok(socket.next().await.context("the watch has ended")??.into_data());
    put_and_watch(caller, next_message).await
}

/// A probe opens a connection each time.
pub(super) async fn probe(mut caller: Caller<'_>, path: &str, answer: &str) -> Result<()> {
    while caller.goes_on().await {
        let body = Connection::open(&caller).await?.send(Method::GET, path, String::new()).await?;
        let page = body.collect().await?.to_bytes();
        ensure!(str::from_utf8(&page)?.contains(answer), "{path} lacks {answer:?}");
    }
    Ok(())
}

async fn put_and_watch(
    mut caller: Caller<'_>,
    mut next: impl AsyncFnMut() -> Result<Bytes>,
) -> Result<()> {
    let mut connection = Connection::open(&caller).await?;
    let created: Value = serde_json::from_slice(&next().await?)?;
    ensure!(created["result"]["created"] == true, "{created}");
    while caller.goes_on().await {
        let value = connection.put(&mut caller).await?;
        let response: Value = serde_json::from_slice(&next().await?)?;
        ensure!(response["result"]["events"][0]["kv"]["value"] == value, "the event is wrong");
    }
    Ok(())
}

fn watch_request(caller: &Caller<'_>) -> String {
    json!({"create_request": {"key": encode(caller.own_key())}}).to_string()
}

fn encode(bytes: Bytes) -> String {
    BASE64_STANDARD.encode(bytes)
}
