//! One watch stream to one server.

use super::caller::with_token;
use super::rpc_error::RpcError;
use super::service_response::anonymise;
use etcd_proto::etcdserverpb::watch_client::WatchClient;
use etcd_proto::etcdserverpb::{WatchRequest, WatchResponse};
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio::task::JoinHandle;
use tokio::time::Instant;
use tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::transport::Channel;

/// A response, or the status with which the stream ended.
type Received = Result<WatchResponse, RpcError>;

/// A stream. Dropping it resets it.
pub(crate) struct Stream {
    sender: Option<UnboundedSender<WatchRequest>>,
    received: UnboundedReceiver<Received>,
    /// The final status, once the stream has ended.
    ended: Option<RpcError>,
    reader: JoinHandle<()>,
}

impl Stream {
    /// Opens a stream with a token. If the server rejects it, the next read returns the error.
    pub(crate) fn open(channel: &Channel, token: Option<String>) -> Stream {
        let (sender, requests) = unbounded_channel();
        let (into, received) = unbounded_channel();
        let reader = read(channel.clone(), token, requests, into);
        Stream { sender: Some(sender), received, ended: None, reader: tokio::spawn(reader) }
    }

    /// Sends a request; one on a stream that ended is lost.
    pub(crate) fn send(&self, request: WatchRequest) {
        if let Some(sender) = &self.sender {
            // If the stream has ended, the reader reports why.
            let _ = sender.send(request);
        }
    }

    pub(crate) fn half_close(&mut self) {
        self.sender = None;
    }

    /// Waits for the next response, or returns `None` at the deadline. Once the stream has ended,
    /// it always returns the final status.
    pub(crate) async fn next(&mut self, deadline: Instant) -> Option<Received> {
        if let Some(ended) = &self.ended {
            return Some(Err(ended.clone()));
        }
        let next = tokio::time::timeout_at(deadline, self.received.recv()).await.ok()?;
        let received = next.expect("the reader stays until this is dropped");
        self.ended = received.as_ref().err().cloned();
        Some(received)
    }

    /// Returns a response that has already arrived, without waiting.
    pub(crate) fn try_next(&mut self) -> Option<Received> {
        let received = self.received.try_recv().ok()?;
        self.ended = received.as_ref().err().cloned();
        Some(received)
    }
}

impl Drop for Stream {
    fn drop(&mut self) {
        self.reader.abort();
    }
}

/// Forwards the server's responses with anonymised headers.
async fn read(
    channel: Channel,
    token: Option<String>,
    requests: UnboundedReceiver<WatchRequest>,
    into: UnboundedSender<Received>,
) {
    let mut client = WatchClient::new(channel).max_decoding_message_size(usize::MAX);
    let requests = with_token(token.as_deref(), UnboundedReceiverStream::new(requests));
    let ended = match client.watch(requests).await {
        Err(status) => RpcError::from(status),
        Ok(response) => {
            let mut responses = response.into_inner();
            loop {
                match responses.message().await {
                    Ok(Some(mut response)) => {
                        response.header.as_mut().map(anonymise);
                        if into.send(Ok(response)).is_err() {
                            return;
                        }
                    }
                    Ok(None) => break RpcError { code: tonic::Code::Ok, message: String::new() },
                    Err(status) => break RpcError::from(status),
                }
            }
        }
    };
    let _ = into.send(Err(ended));
    into.closed().await;
}
