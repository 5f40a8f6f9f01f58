//! One gRPC call. Messages pass through it encoded, so that all methods share the same code.

use bytes::{Buf as _, BufMut as _, Bytes};
use etcd_namespace::{Keyed, Namespace};
use http::uri::PathAndQuery;
use prost::Message;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::client::Grpc;
use tonic::codec::{Codec, DecodeBuf, Decoder, EncodeBuf, Encoder};
use tonic::metadata::AsciiMetadataValue;
use tonic::transport::Channel;
use tonic::{Code, Request, Status, Streaming};

use crate::error::Error;
use crate::method::{Kind, Method};

/// How many requests of a stream may wait to be sent.
const QUEUED_REQUESTS: usize = 16;

/// A call whose first response has arrived.
pub struct Stream {
    first: Option<Bytes>,
    responses: Streaming<Bytes>,
    /// `None` if the method takes one request.
    requests: Option<mpsc::Sender<Bytes>>,
    /// That of its client.
    namespace: Option<Namespace>,
}

impl Stream {
    /// Sends the first request, and waits for the first response.
    pub(crate) async fn open(
        mut grpc: Grpc<Channel>,
        method: Method,
        token: Option<AsciiMetadataValue>,
        message: Bytes,
    ) -> Result<Stream, Error> {
        let (sender, receiver) = mpsc::channel(QUEUED_REQUESTS);
        sender.try_send(message).expect("the queue is empty");
        let requests =
            matches!(method.kind, Kind::Duplex | Kind::DuplexWithLeader).then_some(sender);
        let mut request = Request::new(ReceiverStream::new(receiver));
        let metadata = request.metadata_mut();
        metadata
            .insert("client-api-version", AsciiMetadataValue::from_static(etcd_cli::API_VERSION));
        if matches!(method.kind, Kind::DuplexWithLeader | Kind::RepeatableWithLeader) {
            metadata.insert("hasleader", AsciiMetadataValue::from_static("true"));
        }
        if method.kind == Kind::RepeatableInDispute {
            metadata.insert("allow-disputed", AsciiMetadataValue::from_static("true"));
        }
        if let Some(token) = token {
            metadata.insert("token", token);
        }
        grpc.ready().await.map_err(|error| Error::Unreachable(error.to_string()))?;
        let path = PathAndQuery::from_static(method.path);
        let error = if method.kind == Kind::AtMostOnce { Error::of_write } else { Error::from };
        let mut responses =
            grpc.streaming(request, path, Encoded).await.map_err(error)?.into_inner();
        let first = responses.message().await.map_err(error)?.ok_or_else(ended)?;
        Ok(Stream { first: Some(first), responses, requests, namespace: None })
    }

    pub(crate) fn in_namespace(self, namespace: Option<Namespace>) -> Stream {
        Stream { namespace, ..self }
    }

    /// Sends another request. It is dropped if the call is broken or stalled, which the lack of a
    /// response shows.
    pub fn send(&self, request: &(impl Message + Keyed + Clone)) {
        if let Some(requests) = &self.requests {
            let _ = requests.try_send(encode(request, self.namespace.as_ref()));
        }
    }

    /// The next response, or `None` at the end. It is cancel safe.
    pub async fn next<M: Message + Keyed + Default>(&mut self) -> Result<Option<M>, Error> {
        let message = match self.first.take() {
            None => self.responses.message().await?,
            first => first,
        };
        let Some(message) = message else { return Ok(None) };
        let mut response =
            M::decode(message).map_err(|error| Error::Status(Code::Internal, error.to_string()))?;
        if let Some(namespace) = &self.namespace {
            response.strip_prefix(namespace);
        }
        Ok(Some(response))
    }

    /// The next response of a stream that must have one.
    pub async fn receive<M: Message + Keyed + Default>(&mut self) -> Result<M, Error> {
        self.next().await?.ok_or_else(ended)
    }

    /// The only response.
    pub(crate) async fn single<M: Message + Keyed + Default>(mut self) -> Result<M, Error> {
        self.wait_for_status().await?;
        self.receive().await
    }

    /// Waits for the end of a call with one response, so that the server sees no cancellation.
    pub(crate) async fn wait_for_status(&mut self) -> Result<(), Error> {
        self.responses.message().await?;
        Ok(())
    }
}

/// Encodes a request, with the prefix of a namespace before its keys.
pub(crate) fn encode(
    request: &(impl Message + Keyed + Clone),
    namespace: Option<&Namespace>,
) -> Bytes {
    let Some(namespace) = namespace else { return request.encode_to_vec().into() };
    let mut request = request.clone();
    request.add_prefix(namespace);
    request.encode_to_vec().into()
}

fn ended() -> Error {
    Error::Disconnected("the server closed the stream".to_owned())
}

/// The codec of messages that are encoded already.
struct Encoded;

impl Codec for Encoded {
    type Encode = Bytes;
    type Decode = Bytes;
    type Encoder = Encoded;
    type Decoder = Encoded;

    fn encoder(&mut self) -> Encoded {
        Encoded
    }

    fn decoder(&mut self) -> Encoded {
        Encoded
    }
}

impl Encoder for Encoded {
    type Item = Bytes;
    type Error = Status;

    fn encode(&mut self, message: Bytes, target: &mut EncodeBuf<'_>) -> Result<(), Status> {
        target.put(message);
        Ok(())
    }
}

impl Decoder for Encoded {
    type Item = Bytes;
    type Error = Status;

    fn decode(&mut self, source: &mut DecodeBuf<'_>) -> Result<Option<Bytes>, Status> {
        Ok(Some(source.copy_to_bytes(source.remaining())))
    }
}
