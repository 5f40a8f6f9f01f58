//! The route of Put.

use std::convert::Infallible;
use std::sync::Arc;

use axum::body::HttpBody;
use axum::http::{Request, Response};
use bytes::Bytes;
use etcd_proto::etcdserverpb::PutRequest;
use prost::Message as _;
use tonic::body::Body;

use crate::Api;
use crate::call::caller::Caller;
use crate::grpc::message_decoder::MessageDecoder;
use crate::grpc::unary_fast_path;
use crate::kv::service::KvService;
use crate::routes::request_decoding;
use crate::routes::write_response;

// The future of an async fn contains its arguments twice, which each call in progress would allocate.
#[allow(clippy::manual_async_fn, reason = "holds its arguments once")]
pub(crate) fn serve<B>(
    api: Arc<Api>,
    mut request: Request<B>,
) -> impl Future<Output = Result<Response<Body>, Infallible>> + Send
where
    B: HttpBody<Data = Bytes> + Send + Unpin + 'static,
    B::Error: Into<axum::BoxError> + Send + Unpin,
{
    async move {
        let limit = api.limits.max_message_bytes();
        let decode = |message| PutRequest::decode(message).ok();
        let (caller, message, _memory) =
            match unary_fast_path::read_request(&mut request, limit, decode).await {
                Ok(message) => (Caller::of(&mut request), message, None),
                Err(frames) => match Box::pin(request_decoding::one(
                    &api,
                    MessageDecoder::default(),
                    frames.replay(request),
                ))
                .await
                {
                    Ok(decoded) => decoded,
                    Err(refusal) => return Ok(refusal),
                },
            };
        let service = KvService::new(api);
        let mut response = match service.execute_put(&caller, &message).await {
            Ok(response) => response,
            Err(status) => return Ok(status.into_http()),
        };
        write_response::respond(&service.api, &caller, response.header.take(), &response)
    }
}
