//! Decodes requests with tonic, for a server that encodes its responses itself.

use std::convert::Infallible;
use std::future::{Ready, ready};

use axum::http::{Request, Response};
use bytes::{Buf as _, Bytes};
use etcd_nesting::{Deep, Malformed, decode_txn};
use etcd_proto::buffer_settings;
use etcd_proto::etcdserverpb::TxnRequest;
use prost::Message;
use tonic::body::Body;
use tonic::codec::{
    BufferSettings, Codec, CompressionEncoding, DecodeBuf, Decoder, EncodeBuf, Encoder,
};
use tonic::server::{Grpc, StreamingService};
use tonic::{Status, Streaming};

use crate::status_compat;

/// Decodes a message. [`status_compat`] converts the status.
///
/// # Errors
/// It is malformed.
pub fn message<M: Message + Default>(bytes: Bytes) -> Result<M, Status> {
    M::decode(bytes).map_err(|error| Status::internal(error.to_string()))
}

/// Decodes a txn of any depth without overflowing the stack.
///
/// # Errors
/// It is malformed, or deeper than etcd allows.
pub fn txn(bytes: Bytes) -> Result<Deep<TxnRequest>, Status> {
    decode_txn(bytes).map_err(|error| match error {
        Malformed::TooDeep => status_compat::too_deep(),
        Malformed::Truncated | Malformed::Wire(_) => status_compat::malformed(),
    })
}

/// Reads a request of one message of at most `limit` bytes, which may be compressed.
///
/// # Errors
/// The response to a request that is refused.
pub async fn one<M: Send + 'static>(
    request: Request<Body>,
    limit: usize,
    decode: impl FnMut(Bytes) -> Result<M, Status> + Clone + Send + 'static,
) -> Result<tonic::Request<M>, Response<Body>> {
    let (metadata, extensions, mut messages) = open(request, limit, decode).await?.into_parts();
    let message = messages.message().await.map_err(Status::into_http)?;
    let message = message.ok_or_else(|| Status::internal(status_compat::NO_MESSAGE).into_http())?;
    // etcd ignores further messages, which tonic's unary calls refuse.
    while messages.message().await.map_err(Status::into_http)?.is_some() {}
    Ok(tonic::Request::from_parts(metadata, extensions, message))
}

/// Starts to read a stream of such messages.
///
/// # Errors
/// As [`one`].
pub async fn stream<M: Message + Default + 'static>(
    request: Request<Body>,
    limit: usize,
) -> Result<tonic::Request<Streaming<M>>, Response<Body>> {
    open(request, limit, message).await
}

async fn open<M: Send + 'static>(
    request: Request<Body>,
    limit: usize,
    decode: impl FnMut(Bytes) -> Result<M, Status> + Clone + Send + 'static,
) -> Result<tonic::Request<Streaming<M>>, Response<Body>> {
    let mut server = Grpc::new(DecodeOnly(decode))
        .max_decoding_message_size(limit)
        .accept_compressed(CompressionEncoding::Gzip);
    let mut opened = None;
    let refusal = server.streaming(Capture(&mut opened), request).await;
    opened.ok_or(refusal)
}

/// A service that keeps its request. Its status is discarded.
struct Capture<'c, T>(&'c mut Option<tonic::Request<T>>);

impl<T> StreamingService<T> for Capture<'_, Streaming<T>> {
    type Response = Infallible;
    type ResponseStream = tokio_stream::Empty<Result<Infallible, Status>>;
    type Future = Ready<Result<tonic::Response<Self::ResponseStream>, Status>>;

    fn call(&mut self, request: tonic::Request<Streaming<T>>) -> Self::Future {
        *self.0 = Some(request);
        ready(Err(Status::ok("")))
    }
}

#[derive(Clone)]
struct DecodeOnly<F>(F);

impl<M, F: FnMut(Bytes) -> Result<M, Status>> Decoder for DecodeOnly<F> {
    type Item = M;
    type Error = Status;

    fn decode(&mut self, source: &mut DecodeBuf<'_>) -> Result<Option<M>, Status> {
        self.0(source.copy_to_bytes(source.remaining())).map(Some)
    }

    fn buffer_settings(&self) -> BufferSettings {
        buffer_settings()
    }
}

impl<M: Send + 'static, F> Codec for DecodeOnly<F>
where
    F: FnMut(Bytes) -> Result<M, Status> + Clone + Send + 'static,
{
    type Encode = Infallible;
    type Decode = M;
    type Encoder = NoEncoder;
    type Decoder = Self;

    fn encoder(&mut self) -> NoEncoder {
        NoEncoder
    }

    fn decoder(&mut self) -> Self {
        self.clone()
    }
}

struct NoEncoder;

impl Encoder for NoEncoder {
    type Item = Infallible;
    type Error = Status;

    fn encode(&mut self, item: Infallible, _: &mut EncodeBuf<'_>) -> Result<(), Status> {
        match item {}
    }
}
