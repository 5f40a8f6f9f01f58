//! The routes of Range and RangeStream. They copy stored key-values, which the generated server
//! would decode and encode again.

use std::convert::Infallible;
use std::sync::Arc;

use axum::body::HttpBody;
use axum::http::{Request, Response};
use bytes::Bytes;
use etcd_proto::etcdserverpb::RangeRequest;
use futures_util::{StreamExt as _, TryStreamExt as _};
use prost::Message as _;
use tonic::body::Body;

use crate::Api;
use crate::call::caller::Caller;
use crate::grpc::message_decoder::MessageDecoder;
use crate::grpc::unary_fast_path;
use crate::kv::response_stream::ReadResponse;
use crate::kv::service::KvService;
use crate::routes::request_decoding;

// See `put_route::serve`.
#[allow(clippy::manual_async_fn, reason = "holds its arguments once")]
pub(crate) fn serve_range<B>(
    api: Arc<Api>,
    mut request: Request<B>,
) -> impl Future<Output = Result<Response<Body>, Infallible>> + Send
where
    B: HttpBody<Data = Bytes> + Send + Unpin + 'static,
    B::Error: Into<axum::BoxError> + Send + Unpin,
{
    async move {
        let limit = api.limits.max_message_bytes();
        let decode = |message| RangeRequest::decode(message).ok();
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
        match service.execute_range(&caller, &message).await {
            Ok(ReadResponse::Short(response)) => unary_fast_path::respond(unary_fast_path::encode(
                response.encoded_len(),
                |target| response.encode(target),
            )),
            Ok(ReadResponse::Long(response)) => Ok(response.respond()),
            Err(status) => Ok(status.into_http()),
        }
    }
}

pub(crate) async fn serve_range_stream<B>(
    api: Arc<Api>,
    request: Request<B>,
) -> Result<Response<Body>, Infallible>
where
    B: HttpBody<Data = Bytes> + Send + 'static,
    B::Error: Into<axum::BoxError> + Send,
{
    let (caller, message, _memory) =
        match request_decoding::one(&api, MessageDecoder::default(), request).await {
            Ok(decoded) => decoded,
            Err(refusal) => return Ok(refusal),
        };
    Ok(match KvService::new(api).execute_range_stream(caller, message).await {
        Ok(messages) => unary_fast_path::respond_in_frames(
            messages.map(|message| message?.frames()).try_flatten(),
        ),
        Err(status) => status.into_http(),
    })
}
