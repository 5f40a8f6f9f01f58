//! The routes of Range and RangeStream. Their codec copies stored key-values, which the generated
//! server would decode and encode again.

use std::convert::Infallible;
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;

use axum::body::HttpBody;
use axum::http;
use bytes::Bytes;
use etcd_proto::etcdserverpb::RangeRequest;
use http_body_util::BodyExt as _;
use prost::Message as _;
use tonic::body::Body;
use tonic::server::{Grpc, ServerStreamingService, UnaryService};
use tonic::{Response, Status};

use crate::Api;
use crate::caller::Caller;
use crate::encoded_range_response::EncodedRangeResponse;
use crate::grpc_options::with_grpc_options;
use crate::kv::KvService;
use crate::range_codec::RangeCodec;
use crate::range_stream::Messages;
use crate::unary_fast_path;

/// Responses with more bytes are sent in several frames.
const SINGLE_FRAME_BYTES: usize = 32 << 10;

// See `put_route::serve`.
#[allow(clippy::manual_async_fn, reason = "holds its arguments once")]
pub(crate) fn serve_range<B>(
    api: Arc<Api>,
    mut request: http::Request<B>,
) -> impl Future<Output = Result<http::Response<Body>, Infallible>> + Send
where
    B: HttpBody<Data = Bytes> + Send + Unpin + 'static,
    B::Error: Into<axum::BoxError> + Send + Unpin,
{
    async move {
        let limit = api.limits.max_message_bytes();
        let decode = |message| RangeRequest::decode(message).ok();
        match unary_fast_path::read_request(&mut request, limit, decode).await {
            Ok(message) => {
                let caller = Caller::of(&mut request);
                let response = KvService::new(api).execute_range(&caller, &message).await;
                match response.and_then(check_len) {
                    Ok((response, len)) if len > SINGLE_FRAME_BYTES => Ok(in_frames(response)),
                    response => unary_fast_path::respond(response.and_then(|(response, len)| {
                        unary_fast_path::encode(len, |target| response.encode(target))
                    })),
                }
            }
            Err(frames) => {
                let mut grpc = with_grpc_options!(Grpc::new(RangeCodec::Unary), api.limits);
                let service = Range(KvService::new(api));
                Ok(Box::pin(grpc.unary(service, frames.replay(request))).await)
            }
        }
    }
}

pub(crate) async fn serve_range_stream<B>(
    api: Arc<Api>,
    request: http::Request<B>,
) -> Result<http::Response<Body>, Infallible>
where
    B: HttpBody<Data = Bytes> + Send + 'static,
    B::Error: Into<axum::BoxError> + Send,
{
    let mut grpc = with_grpc_options!(Grpc::new(RangeCodec::Stream), api.limits);
    let service = RangeStream(KvService::new(api));
    Ok(grpc.server_streaming(service, request).await)
}

/// The HTTP response whose body is encoded frame by frame.
fn in_frames(response: EncodedRangeResponse) -> http::Response<Body> {
    let frames = response.into_frames().map(Ok::<_, Infallible>);
    let body = axum::body::Body::from_stream(futures_util::stream::iter(frames));
    let trailers = std::future::ready(Some(Ok(unary_fast_path::ok_trailers())));
    unary_fast_path::ok_response(Body::new(body.with_trailers(trailers)))
}

struct Range(KvService);

impl UnaryService<RangeRequest> for Range {
    type Response = EncodedRangeResponse;
    type Future =
        Pin<Box<dyn Future<Output = Result<Response<EncodedRangeResponse>, Status>> + Send>>;

    fn call(&mut self, request: tonic::Request<RangeRequest>) -> Self::Future {
        let service = self.0.clone();
        Box::pin(async move {
            let (caller, request) = Caller::split(request);
            let (response, _) = check_len(service.execute_range(&caller, &request).await?)?;
            Ok(Response::new(response))
        })
    }
}

/// Returns a response with its encoded length, or an error if it is too long to be sent.
fn check_len(response: EncodedRangeResponse) -> Result<(EncodedRangeResponse, usize), Status> {
    let len = response.encoded_len();
    unary_fast_path::check_len(len)?;
    Ok((response, len))
}

struct RangeStream(KvService);

impl ServerStreamingService<RangeRequest> for RangeStream {
    type Response = EncodedRangeResponse;
    type ResponseStream = Messages;
    type Future = Pin<Box<dyn Future<Output = Result<Response<Messages>, Status>> + Send>>;

    fn call(&mut self, request: tonic::Request<RangeRequest>) -> Self::Future {
        let service = self.0.clone();
        Box::pin(async move { Ok(Response::new(service.execute_range_stream(request).await?)) })
    }
}
