//! A gRPC connection for raw messages, so that a script can send bytes that no stub would.

use crate::wait::PATIENCE;
use bytes::{Buf as _, BufMut as _, Bytes};
use tonic::client::Grpc;
use tonic::codec::{Codec, DecodeBuf, Decoder, EncodeBuf, Encoder};
use tonic::codegen::http::uri::PathAndQuery;
use tonic::metadata::{AsciiMetadataKey, MetadataMap, MetadataValue};
use tonic::transport::{Channel, Endpoint};
use tonic::{Request, Status, Streaming};

/// The gRPC metadata of a call.
pub type Metadata = Vec<(String, Bytes)>;

/// A connection to one member.
#[derive(Clone)]
pub struct Connection {
    channel: Channel,
}

impl Connection {
    /// Creates a connection that connects on the first call. Must be called inside a runtime.
    ///
    /// # Panics
    ///
    /// When `url` is invalid.
    pub fn new(url: &str) -> Connection {
        let endpoint = Endpoint::from_shared(url.to_owned()).expect("a URL");
        Connection { channel: endpoint.connect_lazy() }
    }

    /// Sends one message. Returns all response messages, and the status if the call failed.
    pub async fn call(
        &self,
        method: &str,
        message: Bytes,
        metadata: &Metadata,
    ) -> (Vec<Bytes>, Option<Status>) {
        let mut messages = Vec::new();
        let receive = async {
            let mut stream = self.open(method, tokio_stream::once(message), metadata).await?;
            while let Some(message) = stream.message().await? {
                messages.push(message);
            }
            Ok(())
        };
        let outcome = tokio::time::timeout(PATIENCE, receive).await;
        let failure = outcome
            .unwrap_or_else(|_| Err(Status::unknown(format!("no end within {PATIENCE:?}"))))
            .err();
        (messages, failure)
    }

    /// Starts a streaming call.
    ///
    /// # Errors
    ///
    /// The status, if the call fails before the response stream starts.
    pub async fn open(
        &self,
        method: &str,
        messages: impl tokio_stream::Stream<Item = Bytes> + Send + 'static,
        metadata: &Metadata,
    ) -> Result<Streaming<Bytes>, Status> {
        let mut client = Grpc::new(self.channel.clone())
            .max_decoding_message_size(usize::MAX)
            .max_encoding_message_size(usize::MAX);
        client.ready().await.map_err(|error| Status::unknown(format!("no server: {error}")))?;
        let prefix = if method.starts_with('/') { "" } else { "/etcdserverpb." };
        let path = PathAndQuery::try_from(format!("{prefix}{method}"));
        let path = path.map_err(|error| Status::unknown(format!("{method}: {error}")))?;
        let mut request = Request::new(messages);
        add(request.metadata_mut(), metadata)?;
        Ok(client.streaming(request, path, BytesCodec).await?.into_inner())
    }
}

fn add(map: &mut MetadataMap, metadata: &Metadata) -> Result<(), Status> {
    for (name, value) in metadata {
        let key: AsciiMetadataKey =
            name.parse().map_err(|_| Status::unknown(format!("invalid metadata name: {name}")))?;
        let value = MetadataValue::try_from(value.as_ref())
            .map_err(|_| Status::unknown(format!("invalid metadata value: {value:?}")))?;
        map.append(key, value);
    }
    Ok(())
}

/// A codec that passes bytes through unchanged.
struct BytesCodec;

impl Codec for BytesCodec {
    type Encode = Bytes;
    type Decode = Bytes;
    type Encoder = BytesCodec;
    type Decoder = BytesCodec;

    fn encoder(&mut self) -> BytesCodec {
        BytesCodec
    }

    fn decoder(&mut self) -> BytesCodec {
        BytesCodec
    }
}

impl Encoder for BytesCodec {
    type Item = Bytes;
    type Error = Status;

    fn encode(&mut self, message: Bytes, buffer: &mut EncodeBuf<'_>) -> Result<(), Status> {
        buffer.put(message);
        Ok(())
    }
}

impl Decoder for BytesCodec {
    type Item = Bytes;
    type Error = Status;

    fn decode(&mut self, buffer: &mut DecodeBuf<'_>) -> Result<Option<Bytes>, Status> {
        Ok(Some(buffer.copy_to_bytes(buffer.remaining())))
    }
}
