//! A two-way stream of messages between two members, in the framed protocol or over gRPC.

use std::pin::Pin;
use std::time::Duration;

use etcd_proto::raftpb::MessageBatch;
use etcd_transport::{Dialer, Upgraded};
use futures_util::stream::BoxStream;
use futures_util::{Sink, SinkExt as _};
use tokio::sync::mpsc;
use tokio::time::timeout;
use tokio_stream::StreamExt as _;
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::codec::{FramedRead, FramedWrite};
use tokio_util::sync::PollSender;
use tonic::metadata::MetadataMap;
use tonic::{Extensions, Request, Status, Streaming};

use crate::framing::{FrameCodec, UPGRADE};
use crate::peer_route::{Connect, client};

/// gRPC messages in the queue of a stream.
const BATCHES_IN_FLIGHT: usize = 4;

/// A batch, or the error that ends the stream.
pub(crate) type Item = Result<MessageBatch, Status>;

/// The sending half of a stream.
pub(crate) type MessageSink = Pin<Box<dyn Sink<Item, Error = Status> + Send>>;

/// One end of a stream.
pub(crate) struct MessageStream {
    pub(crate) outgoing: MessageSink,
    pub(crate) incoming: BoxStream<'static, Item>,
    /// A framed stream lacks the pings of HTTP/2, so its owner must watch it while it is idle.
    pub(crate) is_framed: bool,
}

impl MessageStream {
    pub(crate) fn framed(connection: Upgraded) -> MessageStream {
        let (reader, writer) = tokio::io::split(connection);
        MessageStream {
            outgoing: Box::pin(FramedWrite::new(writer, FrameCodec)),
            incoming: Box::pin(FramedRead::new(reader, FrameCodec)),
            is_framed: true,
        }
    }

    /// Accepts a gRPC call. Also returns the body of its response.
    pub(crate) fn accept(
        requests: Streaming<MessageBatch>,
    ) -> (MessageStream, ReceiverStream<Item>) {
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

/// Opens streams.
#[derive(Clone)]
pub(crate) struct Connector {
    pub(crate) grpc: Connect,
    /// Dials the framed protocol; `None` to use only gRPC.
    pub(crate) framed: Option<Dialer>,
}

impl Connector {
    /// Opens a stream, and returns it with the metadata of the response. It falls back to gRPC if the
    /// member does not switch protocols: it is of the first release, a proxy is in between, or it
    /// refuses this member and says why over gRPC. `limit` is the time for each of both attempts.
    pub(crate) async fn open(
        &self,
        urls: &[String],
        metadata: MetadataMap,
        limit: Duration,
    ) -> Result<(MessageStream, MetadataMap), Status> {
        let late = |_| Status::unavailable("no answer in time");
        if let Some(dialer) = &self.framed {
            let dialing = UPGRADE.dial(dialer, urls, metadata.clone().into_headers());
            let dialed = timeout(limit, dialing).await.map_err(late)?;
            match dialed.map_err(|error| Status::from_error(error.into())) {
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
        let response = timeout(limit, client(channel).messages(request)).await.map_err(late)??;
        let (metadata, incoming, _) = response.into_parts();
        Ok((MessageStream::grpc(outgoing, incoming), metadata))
    }
}
