//! The route of Watch. Its codec copies stored changes, which the generated server would encode
//! again for every watcher.

use std::convert::Infallible;
use std::pin::Pin;
use std::sync::Arc;

use axum::body::HttpBody;
use axum::http;
use bytes::Bytes;
use etcd_proto::etcdserverpb::WatchRequest;
use futures_util::stream;
use tokio_stream::Stream;
use tonic::body::Body;
use tonic::server::{Grpc, StreamingService};
use tonic::{Request, Response, Status, Streaming};

use crate::Api;
use crate::caller::Caller;
use crate::encoded_watch_response::EncodedWatchResponse;
use crate::grpc_options::with_grpc_options;
use crate::watch_call::WatchCall;
use crate::watch_codec::WatchCodec;

/// The responses of a call.
type Responses = Pin<Box<dyn Stream<Item = Result<EncodedWatchResponse, Status>> + Send>>;

pub(crate) async fn serve<B>(
    api: Arc<Api>,
    request: http::Request<B>,
) -> Result<http::Response<Body>, Infallible>
where
    B: HttpBody<Data = Bytes> + Send + 'static,
    B::Error: Into<axum::BoxError> + Send,
{
    let mut grpc = with_grpc_options!(Grpc::new(WatchCodec), api.limits);
    Ok(grpc.streaming(Watch(api), request).await)
}

struct Watch(Arc<Api>);

impl StreamingService<WatchRequest> for Watch {
    type Response = EncodedWatchResponse;
    type ResponseStream = Responses;
    type Future = std::future::Ready<Result<Response<Responses>, Status>>;

    /// The stream has no task of its own. It runs as the client reads responses, and is dropped
    /// with the call.
    fn call(&mut self, request: Request<Streaming<WatchRequest>>) -> Self::Future {
        let cancellation = self.0.cancellation(request.metadata().as_ref());
        let (caller, requests) = Caller::split(request);
        // Boxed, since `unfold` moves it with every response.
        let watch = Box::new(WatchCall::new(self.0.clone(), caller, requests, cancellation));
        let responses = stream::unfold(Some(watch), async |watch| {
            let mut watch = watch?;
            match watch.next().await {
                Ok(response) => Some((Ok(response), Some(watch))),
                Err(status) => Some((Err(status), None)),
            }
        });
        std::future::ready(Ok(Response::new(Box::pin(responses))))
    }
}
