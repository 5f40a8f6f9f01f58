//! Single HTTP/1.1 requests to other members, such as those that a member sends before it starts
//! raft.

use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use http::{HeaderMap, HeaderValue, Request, Response, header};
use http_body_util::{BodyExt, Full, Limited};
use hyper::client::conn::http1;
use hyper_util::rt::TokioIo;
use tokio::time::timeout;
use tokio_util::task::AbortOnDropHandle;

use crate::Error;
use crate::dial::{Dialer, Protocol};
use crate::error::with_sources;

/// The maximum size of a response body: far more than the member list of any cluster.
const MAX_BODY: usize = 4 << 20;

impl Dialer {
    /// Sends `GET path` to a member's URL over HTTP/1.1, and waits up to `limit` for the response.
    ///
    /// # Errors
    /// [`Error::Url`] or [`Error::TlsSettings`] for a URL that cannot be dialled, [`Error::Dial`]
    /// if connecting fails, [`Error::Exchange`] if the request fails or takes longer than `limit`,
    /// or the response is larger than 4 MiB. No HTTP status counts as an error.
    pub async fn get(
        &self,
        url: &str,
        path: &str,
        limit: Duration,
    ) -> Result<Response<Bytes>, Error> {
        self.get_with(url, path, HeaderMap::new(), Bytes::new(), limit).await
    }

    /// Like [`Dialer::get`], with request headers and a body, which some of etcd's routes need.
    ///
    /// # Errors
    /// Fails like [`Dialer::get`].
    pub async fn get_with(
        &self,
        url: &str,
        path: &str,
        headers: HeaderMap,
        body: Bytes,
        limit: Duration,
    ) -> Result<Response<Bytes>, Error> {
        let request = Request::get(path).body(Full::new(body));
        self.exchange(url, path, request, headers, limit).await
    }

    /// Like [`Dialer::get`], for a request with any method. Its URI is the path.
    ///
    /// # Errors
    /// Fails like [`Dialer::get`].
    pub async fn request(
        &self,
        url: &str,
        request: Request<Bytes>,
        limit: Duration,
    ) -> Result<Response<Bytes>, Error> {
        let path = request.uri().to_string();
        self.exchange(url, &path, Ok(request.map(Full::new)), HeaderMap::new(), limit).await
    }

    fn exchange<'a>(
        &'a self,
        url: &'a str,
        path: &'a str,
        request: Result<Request<Full<Bytes>>, http::Error>,
        headers: HeaderMap,
        limit: Duration,
    ) -> BoxFuture<'a, Result<Response<Bytes>, Error>> {
        Box::pin(async move {
            let target = self.target(url)?;
            let failed = |reason: String| Error::Exchange { url: format!("{url}{path}"), reason };
            let exchange = async {
                let stream = self.connect(&target, Protocol::Http1).await?;
                let (mut sender, connection) = http1::handshake(TokioIo::new(stream))
                    .await
                    .map_err(|error| failed(with_sources(&error)))?;
                let _connection = AbortOnDropHandle::new(tokio::spawn(connection));
                let mut request = request.map_err(|error| failed(error.to_string()))?;
                let host = HeaderValue::from_str(&target.authority());
                let host = host.map_err(|error| failed(error.to_string()))?;
                request.headers_mut().insert(header::HOST, host);
                request.headers_mut().extend(headers);
                let response = sender
                    .send_request(request)
                    .await
                    .map_err(|error| failed(with_sources(&error)))?;
                let (head, body) = response.into_parts();
                let body = Limited::new(body, MAX_BODY)
                    .collect()
                    .await
                    .map_err(|error| failed(with_sources(&*error)))?;
                Ok(Response::from_parts(head, body.to_bytes()))
            };
            let result = timeout(limit, exchange).await;
            result.unwrap_or_else(|_| Err(failed(format!("no answer within {limit:?}"))))
        })
    }
}
