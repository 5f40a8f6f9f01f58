//! The route of Watch. It copies stored changes, which the generated server would encode again for
//! every watcher.

use std::convert::Infallible;
use std::sync::Arc;

use axum::http::{Request, Response};
use futures_util::stream;
use tonic::body::Body;

use crate::Api;
use crate::grpc::message_decoder::MessageDecoder;
use crate::grpc::unary_fast_path::respond_in_frames;
use crate::routes::request_decoding;
use crate::watch::frames::WatchFrames;
use crate::watch::stream::WatchCall;

/// The stream has no task of its own. It runs as the client reads responses, and is dropped with
/// the call.
pub(crate) async fn serve(
    api: Arc<Api>,
    request: Request<Body>,
) -> Result<Response<Body>, Infallible> {
    let (caller, requests) =
        match request_decoding::stream(&api, MessageDecoder::default(), request).await {
            Ok(decoded) => decoded,
            Err(refusal) => return Ok(refusal),
        };
    let cancellation = api.cancellation(caller.metadata().as_ref());
    // Boxed, since `try_unfold` moves it with every response.
    let watch = Box::new(WatchCall::new(api, caller, requests, cancellation));
    let responses =
        stream::try_unfold(watch, async |mut watch| Ok(Some((watch.next().await?, watch))));
    Ok(respond_in_frames(WatchFrames::new(Box::pin(responses))))
}
