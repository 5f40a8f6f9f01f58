//! Sends each request to the gRPC service or to the HTTP router.

use std::convert::Infallible;
use std::pin::Pin;
use std::sync::Arc;

use axum::{BoxError, Router};
use bytes::Bytes;
use http::{HeaderMap, HeaderValue, Method, Request, Response, Version, header};
use http_body_util::BodyExt as _;
use hyper::body::{Body as HttpBody, Incoming};
use hyper::upgrade::OnUpgrade;
use parking_lot::Mutex;
use tonic::body::Body;
use tower::Service;

use crate::Connection;
use crate::admission::Account;
use crate::http2::header_memory::large_headers;
use crate::http2::stalled_streams::ObservedBody;
use crate::listener::half_close::HalfClose;
use crate::upgrade;

/// The services of one listener.
///
/// They are not merged, as each has its own response to an unknown path.
pub(crate) struct Routers {
    grpc: Box<dyn Fn(Request<Incoming>) -> ResponseFuture + Send + Sync>,
    http: Router,
}

impl Routers {
    pub(crate) fn new(grpc: impl RequestHandler, http: Router) -> Routers {
        Routers { grpc: Box::new(move |request| grpc.clone().answer(request)), http }
    }
}

/// The future of a response.
pub type ResponseFuture = Pin<Box<dyn Future<Output = Result<Response<Body>, Infallible>> + Send>>;

/// A service that listeners can use: always ready, cheap to clone, and without errors of its own.
pub trait RequestHandler: Clone + Send + Sync + 'static {
    /// Handles one request.
    fn answer(self, request: Request<Incoming>) -> ResponseFuture;
}

impl<S, B> RequestHandler for S
where
    S: Service<Request<Incoming>, Response = Response<B>, Error = Infallible>,
    S: Clone + Send + Sync + 'static,
    S::Future: Send + 'static,
    B: HttpBody<Data = Bytes> + Send + 'static,
    B::Error: Into<BoxError>,
{
    fn answer(mut self, request: Request<Incoming>) -> ResponseFuture {
        let is_grpc = is_grpc(request.version(), request.headers());
        let response = self.call(request);
        Box::pin(async move {
            Ok(response.await?.map(|body| Body::new(ObservedBody { body, is_grpc })))
        })
    }
}

/// The service of one connection.
pub(crate) struct Mux {
    pub(crate) routers: Arc<Routers>,
    pub(crate) connection: Connection,
    pub(crate) account: Arc<Account>,
    pub(crate) half_close: Arc<HalfClose>,
    /// Gets the connection's upgrade to HTTP/2; `None` if the listener offers none.
    pub(crate) upgrade: Option<Arc<Mutex<Option<OnUpgrade>>>>,
}

impl hyper::service::Service<Request<Incoming>> for Mux {
    type Response = Response<Body>;
    type Error = Infallible;
    type Future = ResponseFuture;

    fn call(&self, request: Request<Incoming>) -> Self::Future {
        if !self.account.admit_request(request.version()) {
            return refuse(&request);
        }
        if self.account.had_large_headers()
            && let Some(bytes) = large_headers(request.uri(), request.headers())
        {
            return self.route_with_large_headers(request, bytes);
        }
        self.route(request)
    }
}

impl Mux {
    fn route(&self, mut request: Request<Incoming>) -> ResponseFuture {
        request.extensions_mut().insert(self.connection.clone());
        if is_grpc(request.version(), request.headers()) {
            return (self.routers.grpc)(request);
        }
        if let Some(slot) = &self.upgrade
            && let Some((upgrade, response)) = upgrade::HTTP2.accept(&mut request)
        {
            *slot.lock() = Some(upgrade);
            return Box::pin(std::future::ready(Ok(response.map(|()| Body::empty()))));
        }
        let is_get = matches!(*request.method(), Method::GET | Method::HEAD);
        let hold = (is_get && request.version() < Version::HTTP_2).then(|| self.half_close.hold());
        let response = self.routers.http.clone().answer(request);
        Box::pin(async move {
            let _hold = hold;
            response.await
        })
    }

    /// Counts the headers until the response has ended, since a service may keep them for that long.
    #[cold]
    fn route_with_large_headers(&self, request: Request<Incoming>, bytes: usize) -> ResponseFuture {
        let mut memory = self.account.reservation();
        if !self.account.admit_headers(&mut memory, bytes) {
            return refuse(&request);
        }
        let response = self.route(request);
        let keep_memory = move |status: tonic::Status| {
            let _memory = &memory;
            status
        };
        Box::pin(async { Ok(response.await?.map(|body| Body::new(body.map_err(keep_memory)))) })
    }
}

fn refuse(request: &Request<Incoming>) -> ResponseFuture {
    Box::pin(std::future::ready(Ok(refusal(request))))
}

/// The response to a request whose stream does not fit into the budget. It is sent at once, because
/// a delay would keep the stream in memory.
fn refusal(request: &Request<Incoming>) -> Response<Body> {
    let text = etcd_budget::Error::Exhausted.to_string();
    if is_grpc(request.version(), request.headers()) {
        return tonic::Status::unavailable(text).into_http();
    }
    let mut response = Response::new(Body::new(text));
    *response.status_mut() = http::StatusCode::SERVICE_UNAVAILABLE;
    if request.version() < Version::HTTP_2 && !request.body().is_end_stream() {
        // Nobody reads the body, so no further request can follow it.
        response.headers_mut().insert(header::CONNECTION, HeaderValue::from_static("close"));
    }
    response
}

/// etcd's rule: HTTP/2 with a content type that begins with `application/grpc`.
fn is_grpc(version: Version, headers: &HeaderMap) -> bool {
    version == Version::HTTP_2
        && headers
            .get(header::CONTENT_TYPE)
            .is_some_and(|kind| kind.as_bytes().starts_with(b"application/grpc"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(version: Version, kind: &'static str) -> bool {
        let mut headers = HeaderMap::new();
        headers.insert(header::CONTENT_TYPE, HeaderValue::from_static(kind));
        is_grpc(version, &headers)
    }

    #[test]
    fn only_http2_with_a_grpc_content_type_is_grpc() {
        assert!(check(Version::HTTP_2, "application/grpc"));
        assert!(check(Version::HTTP_2, "application/grpc+proto"));
        assert!(!check(Version::HTTP_2, "application/json"));
        assert!(!check(Version::HTTP_11, "application/grpc"));
        assert!(!is_grpc(Version::HTTP_2, &HeaderMap::new()));
    }
}
