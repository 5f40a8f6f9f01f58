//! Gateway calls over a WebSocket.

use etcd_tests::wait::PATIENCE;
use etcd_tests::{Cluster, ClusterConfig};
use futures_util::{SinkExt, StreamExt};
use serde_json::{Value, json};
use tokio::net::TcpStream;
use tokio::runtime::Runtime;
use tokio::time::timeout;
use tokio_tungstenite::tungstenite::client::IntoClientRequest;
use tokio_tungstenite::tungstenite::{Error, Message};
use tokio_tungstenite::{WebSocketStream, client_async};

struct Socket(WebSocketStream<TcpStream>);

impl Socket {
    /// Opens a WebSocket and returns it with the subprotocol that the member chose.
    async fn open(url: &str, path: &str, headers: &[(&str, &str)]) -> (Socket, String) {
        let address = url.strip_prefix("http://").expect("without TLS");
        let request = format!("ws://{address}/v3/{path}").into_client_request();
        let mut request = request.expect("a request");
        for (name, value) in headers {
            let name = http::HeaderName::try_from(*name).expect("a name");
            request.headers_mut().insert(name, value.parse().expect("a value"));
        }
        let stream = TcpStream::connect(address).await.expect("the member listens");
        let opened = timeout(PATIENCE, client_async(request, stream)).await.expect("no timeout");
        let (socket, response) = opened.expect("a WebSocket");
        let protocol = response.headers().get("sec-websocket-protocol");
        let protocol = protocol.map(|name| name.to_str().expect("text").to_owned());
        (Socket(socket), protocol.unwrap_or_default())
    }

    async fn send(&mut self, json: &Value) {
        self.0.send(Message::text(json.to_string())).await.expect("it is open");
    }

    /// Returns the next message, or `None` if the socket is closed.
    async fn receive(&mut self) -> Option<Value> {
        match timeout(PATIENCE, self.0.next()).await.expect("no timeout")? {
            Ok(Message::Text(text)) => Some(serde_json::from_str(&text).expect("JSON")),
            Ok(Message::Close(_))
            | Err(Error::ConnectionClosed | Error::Protocol(_) | Error::Io(_)) => None,
            other => panic!("neither a text nor a close frame: {other:?}"),
        }
    }
}

fn run(test: impl AsyncFnOnce(&Cluster)) {
    let cluster = Cluster::start(&ClusterConfig::loopback(1).flag("--bcrypt-cost=4"));
    Runtime::new().expect("a runtime").block_on(test(&cluster));
}

/// Puts a key from a blocking thread, because the client is synchronous.
async fn put(cluster: &Cluster, key: &'static str) {
    let client = cluster.members[0].client();
    let put = tokio::task::spawn_blocking(move || client.put(key, "value").map(drop));
    put.await.expect("no panic").expect("put");
}

#[test]
fn a_watch_streams_in_both_directions() {
    run(async |cluster| {
        let url = &cluster.members[0].client_url;
        let (mut socket, protocol) = Socket::open(url, "watch", &[]).await;
        assert_eq!(protocol, "");
        socket.send(&json!({"create_request": {"key": "YQ=="}})).await;
        assert_eq!(socket.receive().await.expect("open")["result"]["created"], true);
        put(cluster, "a").await;
        let event = socket.receive().await.expect("open");
        assert_eq!(event["result"]["events"][0]["kv"]["key"], "YQ==");
        socket.send(&json!({"create_request": {"key": "Yg==", "watch_id": "9"}})).await;
        assert_eq!(socket.receive().await.expect("open")["result"]["watch_id"], "9");
        socket.send(&json!({"cancel_request": {"watch_id": "9"}})).await;
        assert_eq!(socket.receive().await.expect("open")["result"]["canceled"], true);
        socket.0.close(None).await.expect("closed");
        assert_eq!(socket.receive().await, None);
    });
}

#[test]
fn an_unknown_path_is_rejected_and_the_socket_closed() {
    run(async |cluster| {
        let url = &cluster.members[0].client_url;
        let (mut socket, _) = Socket::open(url, "nothing", &[]).await;
        let rejection = json!({"code": 5, "message": "Not Found"});
        assert_eq!(socket.receive().await, Some(rejection));
        assert_eq!(socket.receive().await, None);
    });
}

#[test]
fn leases_are_kept_alive() {
    run(async |cluster| {
        let url = &cluster.members[0].client_url;
        let (mut socket, _) = Socket::open(url, "lease/keepalive", &[]).await;
        for _ in 0..3 {
            socket.send(&json!({"ID": 5})).await;
            assert_eq!(socket.receive().await.expect("open")["result"]["ID"], "5");
        }
    });
}

#[test]
fn a_token_is_accepted_as_subprotocol_or_cookie() {
    run(async |cluster| {
        let url = cluster.members[0].client_url.clone();
        let token = tokio::task::spawn_blocking(move || super::tls::enable_auth(&url));
        let token = token.await.expect("no panic");
        let url = &cluster.members[0].client_url;
        let bearer = format!("Bearer, {token}");
        let cookie = format!("x=y; token={token}");
        let token_headers = [("sec-websocket-protocol", &*bearer), ("cookie", &*cookie)];
        for (name, value) in token_headers {
            let (mut socket, protocol) = Socket::open(url, "watch", &[(name, value)]).await;
            assert_eq!(protocol, if name == "cookie" { "" } else { "Bearer" });
            socket.send(&json!({"create_request": {"key": "YQ=="}})).await;
            let response = socket.receive().await.expect("open");
            assert!(response["result"].get("canceled").is_none(), "{response}");
        }
        let (mut socket, _) = Socket::open(url, "watch", &[]).await;
        socket.send(&json!({"create_request": {"key": "YQ=="}})).await;
        let response = socket.receive().await.expect("open");
        assert_eq!(response["result"]["canceled"], true, "{response}");
    });
}
