//! The route of DeleteRange, whose previous key-values may be sent page by page.

use std::convert::Infallible;
use std::sync::Arc;

use axum::body::HttpBody;
use axum::http::{Request, Response};
use bytes::Bytes;
use tonic::body::Body;

use crate::Api;
use crate::grpc::message_decoder::MessageDecoder;
use crate::kv::response_stream::ReadResponse;
use crate::kv::service::KvService;
use crate::routes::request_decoding;
use crate::routes::write_response;

pub(crate) async fn serve<B>(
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
    let service = KvService::new(api);
    let mut response = match service.execute_delete(&caller, message).await {
        Ok(ReadResponse::Short(response)) => response,
        Ok(ReadResponse::Long(response)) => return Ok(response.respond()),
        Err(status) => return Ok(status.into_http()),
    };
    write_response::respond(&service.api, &caller, response.header.take(), &response)
}
