//! A two-way stream of messages between two members, in the framed protocol or over gRPC.

use std::pin::Pin;
use std::sync::Arc;

use etcd_proto::raftpb::MessageBatch;
use etcd_proto::raftpb::peer_client::PeerClient;
use etcd_transport::{Dialer, Upgrade, Upgraded};
use futures_util::future::BoxFuture;
use futures_util::stream::BoxStream;
use futures_util::{Sink, SinkExt as _};
use http::HeaderMap;
use tokio::sync::mpsc;
use tokio_stream::StreamExt as _;
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::codec::{FramedRead, FramedWrite};
use tokio_util::sync::PollSender;
use tonic::metadata::MetadataMap;
use tonic::transport::Channel;
use tonic::{Extensions, Request, Status, Streaming};

use crate::framing::{FrameCodec, MAX_MESSAGE_BYTES, UPGRADE};

/// gRPC messages in the queue of a stream.
const BATCHES_IN_FLIGHT: usize = 4;

/// A batch, or the error that ends the stream.
pub(crate) type Item = Result<MessageBatch, Status>;

/// The sending half of a stream.
pub type MessageSink = Pin<Box<dyn Sink<Item, Error = Status> + Send>>;

/// One end of a stream.
pub struct MessageStream {
    /// Takes the batches for the other member.
    pub outgoing: MessageSink,
    /// Yields the batches of the other member.
    pub incoming: BoxStream<'static, Item>,
    /// A framed stream lacks the pings of HTTP/2, so its owner must watch it while it is idle.
    pub is_framed: bool,
}

impl MessageStream {
    /// Either end of a connection that has switched to the framed protocol.
    pub fn framed(connection: Upgraded) -> MessageStream {
        let (reader, writer) = tokio::io::split(connection);
        MessageStream {
            outgoing: Box::pin(FramedWrite::new(writer, FrameCodec::default())),
            incoming: Box::pin(FramedRead::new(reader, FrameCodec::default())),
            is_framed: true,
        }
    }

    /// Accepts a gRPC call. Also returns the body of its response.
    pub fn accept(requests: Streaming<MessageBatch>) -> (MessageStream, ReceiverStream<Item>) {
        let (outgoing, body) = mpsc::channel(BATCHES_IN_FLIGHT);
        (MessageStream::grpc(outgoing, requests), ReceiverStream::new(body))
    }

    fn grpc(outgoing: mpsc::Sender<Item>, incoming: Streaming<MessageBatch>) -> MessageStream {
        let closed = |_| Status::unavailable("the stream closed");
        MessageStream {
            outgoing: Box::pin(PollSender::new(outgoing).sink_map_err(closed)),
            incoming: Box::pin(incoming),
            is_framed: false,
        }
    }
}

/// Makes a channel to the peer URLs of a member, or returns why it cannot. Every connection gets a new one, so a
/// broken one is never reused.
pub type Connect = Arc<dyn Fn(&[String]) -> Result<Channel, String> + Send + Sync>;

/// Connects to the peer URLs of a member and asks for an upgrade with these headers, as [`Upgrade::dial`] does.
pub type ConnectFramed = Arc<
    dyn Fn(
            Upgrade,
            &[String],
            HeaderMap,
        ) -> BoxFuture<'static, Result<Option<(HeaderMap, Upgraded)>, Status>>
        + Send
        + Sync,
>;

/// Connects over the real network.
pub fn connect_framed(dialer: Dialer) -> ConnectFramed {
    Arc::new(move |upgrade, urls, headers| {
        let (dialer, urls) = (dialer.clone(), urls.to_vec());
        Box::pin(async move {
            let dialed = upgrade.dial(&dialer, &urls, headers).await;
            dialed.map_err(|error| Status::from_error(error.into()))
        })
    })
}

/// Opens streams.
#[derive(Clone)]
pub struct Connector {
    /// Dials gRPC.
    pub grpc: Connect,
    /// Dials the framed protocol; `None` to use only gRPC.
    pub framed: Option<ConnectFramed>,
}

impl Connector {
    /// Opens a stream, and returns it with the metadata of the response. It falls back to gRPC if the
    /// member does not switch protocols: a proxy is in between, or it
    /// refuses this member and says why over gRPC. The caller must limit the time.
    pub async fn open(
        &self,
        urls: &[String],
        metadata: MetadataMap,
    ) -> Result<(MessageStream, MetadataMap), Status> {
        if let Some(connect) = &self.framed {
            match connect(UPGRADE, urls, metadata.clone().into_headers()).await {
                Ok(Some((headers, connection))) => {
                    return Ok((
                        MessageStream::framed(connection),
                        MetadataMap::from_headers(headers),
                    ));
                }
                Err(status) if Dialer::is_refused(&status) => return Err(status),
                // A proxy for HTTP/2 may fail the TLS handshake of HTTP/1.1.
                Ok(None) | Err(_) => {}
            }
        }
        let (outgoing, body) = mpsc::channel(BATCHES_IN_FLIGHT);
        let body = ReceiverStream::new(body).map_while(Item::ok);
        let request = Request::from_parts(metadata, Extensions::new(), body);
        let channel = (self.grpc)(urls).map_err(Status::unavailable)?;
        let response = client(channel).messages(request).await?;
        let (metadata, incoming, _) = response.into_parts();
        if !Dialer::is_grpc_response(&metadata) {
            return Err(Status::unavailable(
                "the response is not from a running member: the member is down or still starts, or a \
                 proxy passes neither upgrades nor gRPC",
            ));
        }
        Ok((MessageStream::grpc(outgoing, incoming), metadata))
    }
}

/// A client with the limits of messages between members.
fn client(channel: Channel) -> PeerClient<Channel> {
    PeerClient::new(channel)
        .max_decoding_message_size(MAX_MESSAGE_BYTES)
        .max_encoding_message_size(MAX_MESSAGE_BYTES)
}
