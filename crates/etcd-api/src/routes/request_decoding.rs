//! Lets tonic decode the request of a call whose route encodes the response itself.

use std::convert::Infallible;
use std::future::{Ready, ready};
use std::sync::Arc;

use axum::body::HttpBody;
use axum::http::{Request, Response};
use bytes::{Buf as _, Bytes};
use tonic::body::Body;
use tonic::codec::{BufferSettings, Codec, DecodeBuf, Decoder, EncodeBuf, Encoder};
use tonic::server::{Grpc, StreamingService, UnaryService};
use tonic::{Status, Streaming};

use crate::Api;
use crate::admission::unary_request::{RequestMemory, admit, shrink};
use crate::call::caller::Caller;
use crate::routes::grpc_options::with_grpc_options;

/// Decodes a request of one message.
///
/// # Errors
/// The response to a request that is refused.
pub(crate) async fn one<D, B>(
    api: &Arc<Api>,
    decoder: D,
    request: Request<B>,
) -> Result<(Caller, D::Item, Option<RequestMemory>), Response<Body>>
where
    D: Decoder<Error = Status, Item: Send + 'static> + Clone + Send + 'static,
    B: HttpBody<Data = Bytes> + Send + 'static,
    B::Error: Into<axum::BoxError>,
{
    let ((request, memory), mut decoded) = (admit(api, request), None);
    let decoder = Measuring { decoder, memory: Some(memory.clone()) };
    let mut grpc = with_grpc_options!(Grpc::new(DecodeOnly(decoder)), api.limits);
    let refusal = grpc.unary(Capture(&mut decoded), request).await;
    decoded.map(|(caller, message)| (caller, message, Some(memory))).ok_or(refusal)
}

/// Starts to decode a stream of requests.
///
/// # Errors
/// As [`one`].
pub(crate) async fn stream<D>(
    api: &Api,
    decoder: D,
    request: Request<Body>,
) -> Result<(Caller, Streaming<D::Item>), Response<Body>>
where
    D: Decoder<Error = Status, Item: Send + 'static> + Clone + Send + 'static,
{
    let mut decoded = None;
    let mut grpc = with_grpc_options!(Grpc::new(DecodeOnly(decoder)), api.limits);
    let refusal = grpc.streaming(Capture(&mut decoded), request).await;
    decoded.ok_or(refusal)
}

/// A service that keeps its request. Its status is discarded.
struct Capture<'c, T>(&'c mut Option<(Caller, T)>);

impl<T> UnaryService<T> for Capture<'_, T> {
    type Response = Infallible;
    type Future = Ready<Result<tonic::Response<Infallible>, Status>>;

    fn call(&mut self, request: tonic::Request<T>) -> Self::Future {
        *self.0 = Some(Caller::split(request));
        ready(Err(Status::ok("")))
    }
}

impl<T> StreamingService<T> for Capture<'_, Streaming<T>> {
    type Response = Infallible;
    type ResponseStream = tokio_stream::Empty<Result<Infallible, Status>>;
    type Future = Ready<Result<tonic::Response<Self::ResponseStream>, Status>>;

    fn call(&mut self, request: tonic::Request<Streaming<T>>) -> Self::Future {
        *self.0 = Some(Caller::split(request));
        ready(Err(Status::ok("")))
    }
}

/// Shrinks the memory of a request to the decompressed size of its first message.
#[derive(Clone)]
struct Measuring<D> {
    decoder: D,
    memory: Option<RequestMemory>,
}

impl<D: Decoder<Error = Status>> Decoder for Measuring<D> {
    type Item = D::Item;
    type Error = Status;

    fn decode(&mut self, message: &mut DecodeBuf<'_>) -> Result<Option<D::Item>, Status> {
        if let Some(memory) = self.memory.take() {
            shrink(&memory, message.remaining());
        }
        self.decoder.decode(message)
    }

    fn buffer_settings(&self) -> BufferSettings {
        self.decoder.buffer_settings()
    }
}

struct DecodeOnly<D>(D);

struct NoEncoder;

impl<D> Codec for DecodeOnly<D>
where
    D: Decoder<Error = Status, Item: Send + 'static> + Clone + Send + 'static,
{
    type Encode = Infallible;
    type Decode = D::Item;
    type Encoder = NoEncoder;
    type Decoder = D;

    fn encoder(&mut self) -> NoEncoder {
        NoEncoder
    }

    fn decoder(&mut self) -> D {
        self.0.clone()
    }
}

impl Encoder for NoEncoder {
    type Item = Infallible;
    type Error = Status;

    fn encode(&mut self, item: Infallible, _: &mut EncodeBuf<'_>) -> Result<(), Status> {
        match item {}
    }
}
