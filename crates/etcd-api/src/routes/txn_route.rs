//! The route of Txn, whose messages may be nested deeply.

use std::convert::Infallible;
use std::sync::Arc;

use axum::body::HttpBody;
use axum::http::{Request, Response};
use bytes::Bytes;
use etcd_nesting::{decode_txn, encode};
use tonic::body::Body;

use crate::Api;
use crate::call::caller::Caller;
use crate::grpc::txn_decoder::TxnDecoder;
use crate::grpc::unary_fast_path;
use crate::kv::response_stream::ReadResponse;
use crate::kv::service::KvService;
use crate::routes::request_decoding;

// See `put_route::serve`.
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
        let decode = |message| decode_txn(message).ok();
        let (caller, message, _memory) =
            match unary_fast_path::read_request(&mut request, limit, decode).await {
                Ok(message) => (Caller::of(&mut request), message, None),
                Err(frames) => {
                    match Box::pin(request_decoding::one(&api, TxnDecoder, frames.replay(request)))
                        .await
                    {
                        Ok(decoded) => decoded,
                        Err(refusal) => return Ok(refusal),
                    }
                }
            };
        let service = KvService::new(api);
        let (mut response, memory) = match service.execute_txn(&caller, message).await {
            Ok(ReadResponse::Short(short)) => short,
            Ok(ReadResponse::Long(response)) => return Ok(response.respond()),
            Err(status) => return Ok(status.into_http()),
        };
        let header = service.api.with_leader(response.header.take().unwrap_or_default());
        let rest = encode(&*response);
        drop(response);
        let encoded = unary_fast_path::encode(header.field_len() + rest.len(), |target| {
            header.put_field(target);
            target.extend_from_slice(&rest);
        });
        unary_fast_path::respond_holding(encoded, memory)
    }
}
