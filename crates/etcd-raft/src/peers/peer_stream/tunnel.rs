//! Carries unary gRPC calls to a member that this one cannot dial, on a stream which that member has opened.
//!
//! A call and its response are each a ping with two entries: the head, and the body. A member that has no tunnel
//! answers with a plain ping, so the call fails at once.

use std::collections::HashMap;
use std::future::ready;
use std::task::{Context, Poll};

use axum::http::{HeaderMap, Request, Response};
use bytes::Bytes;
use etcd_peer_protocol::ping_request;
use etcd_proto::raftpb::{Entry, Message};
use futures_util::future::BoxFuture;
use http_body_util::{BodyExt as _, Full};
use serde::{Deserialize, Serialize};
use tonic::Status;
use tonic::body::Body;
use tonic::service::Routes;
use tower::{Service, ServiceExt as _};

use crate::log::status_record::encode;
use crate::peers::peer_stream::connection::PeerConnection;

/// The context of both messages.
const TUNNEL: &[u8] = b"Tunnel";

/// The channel for a gRPC client. Cheap to clone.
#[derive(Clone)]
pub struct Tunnel(pub(crate) PeerConnection);

/// The first entry of a message.
#[derive(Serialize, Deserialize)]
struct Head {
    /// Empty in a response.
    path: String,
    headers: HashMap<String, String>,
    trailers: HashMap<String, String>,
}

impl Service<Request<Body>> for Tunnel {
    type Response = Response<Body>;
    type Error = Status;
    type Future = BoxFuture<'static, Result<Response<Body>, Status>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Status>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        let connection = self.0.clone();
        Box::pin(async move {
            let (parts, body) = request.into_parts();
            let call = to_wire(parts.uri.path(), parts.headers, body).await?;
            let answer = connection.call(call).await;
            let answer = answer.map_err(|error| Status::unavailable(error.to_string()))?;
            let refusal = || Status::unavailable("the member takes no calls on its own stream");
            let (parts, body) = from_wire(answer).ok_or_else(refusal)?.into_parts();
            let mut response = Response::new(body);
            *response.headers_mut() = parts.headers;
            Ok(response)
        })
    }
}

pub(crate) fn is_call(ping: &Message) -> bool {
    ping.context == TUNNEL
}

/// Serves a call. Without services, or if the call is unreadable, the answer is a plain ping.
pub(crate) async fn respond(services: Option<Routes>, call: Message) -> Message {
    let answer = async {
        let Ok(response) = services?.oneshot(from_wire(call)?).await;
        let (parts, body) = response.into_parts();
        to_wire("", parts.headers, body).await.ok()
    };
    answer.await.unwrap_or_else(ping_request)
}

async fn to_wire(path: &str, headers: HeaderMap, body: Body) -> Result<Message, Status> {
    let body = body.collect().await?;
    let head = Head {
        path: path.to_owned(),
        headers: as_text(&headers),
        trailers: body.trailers().map(as_text).unwrap_or_default(),
    };
    let entries = [encode(&head), body.to_bytes()].map(|data| Entry { data, ..Entry::default() });
    Ok(Message { context: Bytes::from_static(TUNNEL), entries: entries.into(), ..ping_request() })
}

fn from_wire(message: Message) -> Option<Request<Body>> {
    let [head, body] = <[Entry; 2]>::try_from(message.entries).ok()?;
    let head: Head = serde_json::from_slice(&head.data).ok()?;
    let trailers = HeaderMap::try_from(&head.trailers).ok()?;
    let body = Full::new(body.data).with_trailers(ready(Some(Ok(trailers))));
    let mut request =
        Request::post(format!("http://peer{}", head.path)).body(Body::new(body)).ok()?;
    *request.headers_mut() = HeaderMap::try_from(&head.headers).ok()?;
    Some(request)
}

/// gRPC's headers are ASCII.
fn as_text(headers: &HeaderMap) -> HashMap<String, String> {
    let texts = headers.iter().map(|(name, value)| (name.to_string(), value.to_str()));
    texts.filter_map(|(name, value)| Some((name, value.ok()?.to_owned()))).collect()
}
