//! The JSON gateway: serves the gRPC services under `/v3/`.

mod error;
mod json_reader;
mod bindings;
mod metadata;
mod grpc_call;
mod json_response;
mod websocket;
pub(crate) mod routes;

use std::convert::Infallible;

use axum::body::{Body, HttpBody};
use axum::extract::Request;
use axum::response::Response;
use bytes::Bytes;
use etcd_budget::{Budget, Client};
use etcd_proto::grpc_framing::with_prefix;
use etcd_transport::read_ahead;
use futures_util::stream;
use http::request::Parts;
use http::{HeaderMap, HeaderName, HeaderValue, Method, StatusCode, Version, header};
use http_body_util::BodyExt;
use prost_reflect::MessageDescriptor;
use tonic::Code;
use tower::util::BoxCloneSyncService;
use tower::{Service, ServiceExt};

use crate::gateway::bindings::Binding;
use crate::gateway::error::{GatewayError, JSON};
use crate::gateway::grpc_call::{Services, call};
use crate::gateway::json_reader::JsonReader;
use crate::gateway::json_response::JsonResponse;
use crate::gateway::metadata::Metadata;
use crate::request_body::StreamsRequests;

/// The maximum ratio of JSON size to protobuf size. base64 adds a third; the rest is for field
/// names and whitespace.
const JSON_FACTOR: usize = 4;
/// The default maximum size of a gRPC message: `--max-request-bytes` plus 512 KiB.
const DEFAULT_MESSAGE_BYTES: usize = 2 << 20;
/// The header that overrides the method of a POST request, for proxies that block other methods.
const METHOD_OVERRIDE: &str = "x-http-method-override";
/// The method override applies only to requests with this content type.
const FORM: &str = "application/x-www-form-urlencoded";
/// The method whose request has a password.
const LOGIN_PATH: &str = "auth/authenticate";
/// The headers from which a call can get its token.
const TOKEN_HEADERS: [&str; 3] =
    ["authorization", "grpc-metadata-authorization", "grpc-metadata-token"];
/// Without this header, nginx may hold the end of a message back until the next one arrives.
const NGINX_BUFFERING: HeaderName = HeaderName::from_static("x-accel-buffering");

/// Translates JSON requests into calls of a member's gRPC services. Cheap to clone.
#[derive(Clone)]
pub struct Gateway {
    services: Services,
    /// The maximum size of a JSON message, in bytes.
    pub(crate) json_limit: usize,
    pub(crate) budget: Budget,
}

impl Gateway {
    /// Creates a gateway to the client gRPC `services`. They are called without a
    /// [`Connection`](etcd_transport::Connection), so client certificates do not authenticate.
    pub fn new<S, B>(services: S) -> Gateway
    where
        S: Service<Request, Response = Response<B>, Error = Infallible>,
        S: Clone + Send + Sync + 'static,
        S::Future: Send + 'static,
        B: HttpBody<Data = Bytes> + Send + 'static,
        B::Error: Into<axum::BoxError>,
    {
        let services = services.map_response(|response| response.map(Body::new));
        let services = BoxCloneSyncService::new(services);
        Gateway {
            services,
            json_limit: JSON_FACTOR * DEFAULT_MESSAGE_BYTES,
            budget: Budget::default(),
        }
    }

    /// Sets the maximum gRPC message size of the services. A JSON message may be four times as
    /// large. It needs a limit because it is parsed before authentication.
    #[must_use]
    pub fn with_max_message_bytes(self, bytes: usize) -> Gateway {
        Gateway { json_limit: bytes.saturating_mul(JSON_FACTOR), ..self }
    }

    /// Counts large requests and responses against a budget.
    #[must_use]
    pub fn with_budget(self, budget: Budget) -> Gateway {
        Gateway { budget, ..self }
    }

    async fn call(
        self,
        binding: &Binding,
        metadata: Metadata,
        request: Body,
    ) -> Result<JsonResponse, GatewayError> {
        let client = client(metadata.remote);
        let response = call(self.services, binding.rpc, metadata, request).await?;
        Ok(JsonResponse::new(response, binding.method.clone(), self.budget, client))
    }

    /// Handles a request that has arrived over HTTP or a WebSocket.
    pub(crate) async fn handle(self, path: &str, parts: Parts, body: Body) -> Response {
        let Some(binding) = bindings::find(path) else {
            return GatewayError::not_found().into_response();
        };
        let (method, body) = apply_method_override(&parts, body);
        if method != Method::POST {
            return GatewayError::not_allowed().into_response();
        }
        let metadata = match metadata::incoming(&parts) {
            Ok(metadata) => metadata,
            Err(error) => return error.into_response(),
        };
        let client = client(metadata.remote);
        let streams_requests = binding.method.is_client_streaming();
        let body = match streams_requests && parts.version == Version::HTTP_2 {
            true => Body::new(read_ahead(body, &self.budget, client.clone())),
            false => body,
        };
        let mut reader = JsonReader::new(body, self.json_limit, self.budget.clone(), client);
        if !streams_requests {
            reader.drop_body_after_first_value();
        }
        let result = match binding.method.is_server_streaming() {
            true => self.stream(&binding, metadata, reader).await,
            false => self.unary(&binding, metadata, reader).await,
        };
        let mut response = result.unwrap_or_else(GatewayError::into_response);
        if streams_requests {
            response.extensions_mut().insert(StreamsRequests);
        }
        response
    }

    async fn unary(
        self,
        binding: &Binding,
        metadata: Metadata,
        mut reader: JsonReader,
    ) -> Result<Response, GatewayError> {
        let accepts_trailers = metadata.accepts_trailers;
        let request = single_message(&binding.method.input(), &mut reader).await?;
        let mut response = self.call(binding, metadata, request).await?;
        let headers = std::mem::take(&mut response.call.headers);
        let text = match response.next().await {
            Ok(Some(text)) => text,
            Err(error) if accepts_trailers => {
                return Ok(with_trailers(error.into_response(), &headers));
            }
            Err(error) => return Err(error),
            Ok(None) => {
                return Err(GatewayError::new(
                    Code::Internal,
                    "the call returned no response message",
                ));
            }
        };
        if response.is_in_message() {
            return Ok(respond(StatusCode::OK, &headers, response.into_body(text)));
        }
        response.next().await?;
        Ok(respond(StatusCode::OK, &headers, Body::from(text)))
    }

    async fn stream(
        self,
        binding: &Binding,
        metadata: Metadata,
        mut reader: JsonReader,
    ) -> Result<Response, GatewayError> {
        let input = binding.method.input();
        let request = match binding.method.is_client_streaming() {
            true => message_stream(input, reader),
            false => single_message(&input, &mut reader).await?,
        };
        let mut response = self.call(binding, metadata, request).await?;
        let headers = std::mem::take(&mut response.call.headers);
        // An error before the first message still determines the HTTP status.
        let mut response = match response.next().await {
            Ok(Some(first)) => respond(StatusCode::OK, &headers, response.into_body(first)),
            Ok(None) => Response::new(Body::empty()),
            Err(error) => stream_error(&error),
        };
        response.headers_mut().insert(NGINX_BUFFERING, HeaderValue::from_static("no"));
        // As in etcd, a stream is chunked even if it has ended already.
        Ok(response.map(without_length))
    }
}

/// Whether a request to `path` below `/v3/` carries a password or a token.
pub(crate) fn has_credentials(path: &str, headers: &HeaderMap) -> bool {
    let is_set = |name: &str| headers.get(name).is_some_and(|value| !value.is_empty());
    path == LOGIN_PATH
        || match websocket::is_upgrade(headers) {
            true => websocket::has_auth_token(headers),
            false => TOKEN_HEADERS.into_iter().any(is_set),
        }
}

/// Returns the effective HTTP method and the body. A request with a method override has a form as
/// its body, which is discarded.
fn apply_method_override(parts: &Parts, body: Body) -> (Method, Body) {
    let method = parts.headers.get(METHOD_OVERRIDE).filter(|method| !method.is_empty());
    let is_form = parts.headers.get(header::CONTENT_TYPE).is_some_and(|kind| kind == FORM);
    match method {
        Some(method) if parts.method == Method::POST && is_form => {
            let method = Method::from_bytes(&method.as_bytes().to_ascii_uppercase());
            (method.unwrap_or_default(), Body::empty())
        }
        _ => (parts.method.clone(), body),
    }
}

/// Transcodes the single message of a request. An empty body means the default message.
async fn single_message(
    message: &MessageDescriptor,
    reader: &mut JsonReader,
) -> Result<Body, GatewayError> {
    let value = reader.next().await?;
    let wire = match value {
        Some(value) => reader.transcode(value, message).await?,
        None => Bytes::new(),
    };
    Ok(Body::from(with_prefix(&wire)))
}

/// Transcodes the messages of a request stream as they arrive. An invalid message ends the requests.
/// A refusal for its size or by the budget fails the call, so that its client does not wait for lost requests.
fn message_stream(message: MessageDescriptor, reader: JsonReader) -> Body {
    let messages = stream::unfold((message, reader), async |(message, mut reader)| {
        let next = match reader.next().await {
            Ok(value) => Ok(with_prefix(&reader.transcode(value?, &message).await.ok()?)),
            Err(error) => Err(error.into_refusal()?),
        };
        Some((next, (message, reader)))
    });
    Body::from_stream(messages)
}

/// A client as the budget knows it. Its user is not known before the call.
pub(crate) fn client(remote: Option<etcd_transport::Remote>) -> Client {
    Client::at(remote.and_then(|remote| remote.socket_address()))
}

fn respond(status: StatusCode, metadata: &HeaderMap, body: Body) -> Response {
    let mut response = Response::new(body);
    *response.status_mut() = status;
    *response.headers_mut() = metadata::outgoing(metadata);
    response.headers_mut().insert(header::CONTENT_TYPE, JSON);
    response
}

/// Appends the metadata of a failed gRPC call to a response as HTTP trailers.
fn with_trailers(mut response: Response, metadata: &HeaderMap) -> Response {
    let (trailers, names) = metadata::trailing(metadata);
    for name in names {
        let name = HeaderValue::try_from(name).expect("header names are visible ASCII");
        response.headers_mut().append(header::TRAILER, name);
    }
    // HTTP/1.1 supports trailers only with chunked encoding.
    response.map(|body| Body::new(without_length(body).with_trailers(async { Some(Ok(trailers)) })))
}

/// Hides the length of a body, so that HTTP/1.1 sends it in chunks.
fn without_length(body: Body) -> Body {
    match body.size_hint().exact() {
        Some(_) => Body::from_stream(body.into_data_stream()),
        None => body,
    }
}

/// The response for a stream that has failed before its first message.
fn stream_error(error: &GatewayError) -> Response {
    respond(error.status(), &HeaderMap::new(), Body::from(error.line()))
}

#[cfg(test)]
mod tests {
    use tonic::Status;

    use super::*;

    #[tokio::test]
    async fn a_refusal_fails_a_request_stream_and_other_errors_end_it() {
        let input = bindings::find("watch").expect("a binding").method.input();
        let ending = |status: Status| {
            let body = Body::from_stream(stream::iter([Ok(Bytes::from("{}")), Err(status)]));
            let reader = JsonReader::new(body, 100, Budget::default(), Client::default());
            tonic::body::Body::new(message_stream(input.clone(), reader)).collect()
        };
        let refused = ending(Status::unavailable("no room")).await.expect_err("a refusal");
        assert_eq!((refused.code(), refused.message()), (Code::Unavailable, "no room"));
        let reader =
            JsonReader::new(Body::from(" ".repeat(101)), 100, Budget::default(), Client::default());
        let too_long = tonic::body::Body::new(message_stream(input.clone(), reader)).collect();
        assert_eq!(too_long.await.expect_err("a refusal").code(), Code::ResourceExhausted);
        let ended = ending(Status::cancelled("")).await.expect("the requests so far");
        assert_eq!(ended.to_bytes(), with_prefix(&[]));
    }
}
