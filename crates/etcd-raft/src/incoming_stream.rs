//! A stream that another member has opened.

use std::sync::Arc;
use std::time::Duration;

use etcd_membership::MemberId;
use etcd_proto::raftpb::{Message, MessageBatch, MessageType};
use futures_util::future::{BoxFuture, FutureExt as _};
use futures_util::stream::{FuturesUnordered, StreamExt as _};
use prost::Message as _;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep_until};
use tonic::{Status, Streaming};

use crate::disk_space::DiskSpace;
use crate::message_counts::MessageCounts;
use crate::message_handler::MessageHandler;
use crate::peer_call::PeerCall;
use crate::pending_calls::PendingCalls;
use crate::reverse_calls::{REVERSE, ReverseReceiver, is_reverse};
use crate::{PeerMetrics, StateMachine};

/// Requests of one stream that are handled concurrently.
const REQUESTS_IN_FLIGHT: usize = 256;
/// The most responses of a gRPC message.
const BATCH_RESPONSES: usize = 256;

/// Sends messages to the member that has opened the stream.
pub(crate) type Responses = mpsc::Sender<Result<MessageBatch, Status>>;

/// The stream, with the requests that are handled.
pub(crate) struct IncomingStream<M: StateMachine> {
    handler: Arc<MessageHandler<M>>,
    from: MemberId,
    metrics: Arc<PeerMetrics>,
    responses: Responses,
    pending: FuturesUnordered<BoxFuture<'static, Result<Message, Status>>>,
    /// Requests with entries for which there is no disk space yet. Later requests wait behind them, since entries
    /// must be appended in order.
    held: Option<MessageBatch>,
    /// Calls of this member, if the other one accepts them on this stream.
    reverse: Option<ReverseReceiver>,
    reverse_pending: PendingCalls,
    counts: MessageCounts,
}

/// The other member has closed the stream, or must be refused.
struct Closed;

impl<M: StateMachine> IncomingStream<M> {
    pub(crate) fn new(
        handler: Arc<MessageHandler<M>>,
        from: MemberId,
        metrics: Arc<PeerMetrics>,
        responses: Responses,
        reverse: Option<ReverseReceiver>,
    ) -> IncomingStream<M> {
        let (pending, held) = (FuturesUnordered::new(), None);
        let reverse_pending = PendingCalls::new(REVERSE);
        IncomingStream {
            handler,
            from,
            metrics,
            responses,
            pending,
            held,
            reverse,
            reverse_pending,
            counts: MessageCounts::default(),
        }
    }

    /// Handles requests until the stream ends. While requests are handled, the other member gets a message at least
    /// each `keep_alive_interval`.
    pub(crate) async fn run(
        mut self,
        messages: Streaming<MessageBatch>,
        keep_alive_interval: Duration,
    ) {
        let metrics = self.metrics.clone();
        metrics.connected();
        // An error means that the other member is gone, or was refused.
        let _ = self.handle_messages(messages, keep_alive_interval).await;
        self.reverse_pending.fail("the peer closed the stream");
        metrics.disconnected();
    }

    async fn handle_messages(
        &mut self,
        mut messages: Streaming<MessageBatch>,
        keep_alive_interval: Duration,
    ) -> Result<(), Closed> {
        let mut is_open = true;
        let mut last_sent = Instant::now();
        while is_open || !self.pending.is_empty() {
            let has_room = self.held.is_none() && self.pending.len() < REQUESTS_IN_FLIGHT;
            let is_working = !self.pending.is_empty() || self.held.is_some();
            tokio::select! {
                batch = messages.message(), if is_open && has_room => match batch {
                    Ok(Some(batch)) => {
                        if !is_working {
                            last_sent = Instant::now();
                        }
                        self.receive(batch).await?;
                    }
                    ended => {
                        if ended.is_err() {
                            self.metrics.receive_failures.increment();
                        }
                        is_open = false;
                        self.reverse = None;
                    }
                },
                Some(response) = self.pending.next(), if !self.pending.is_empty() => {
                    self.respond(response).await?;
                    last_sent = Instant::now();
                }
                call = next_call(&mut self.reverse) => self.call(call).await?,
                () = self.handler.peers.disk_spaces().wait_for_space(), if self.held.is_some() => {
                    let held = self.held.take();
                    held.into_iter().for_each(|batch| self.handle(batch));
                }
                () = sleep_until(last_sent + keep_alive_interval), if is_working => {
                    self.send(Vec::new()).await?;
                    last_sent = Instant::now();
                }
                () = self.responses.closed() => return Err(Closed),
            }
        }
        Ok(())
    }

    /// Begins to handle requests, or holds them while there is no disk space.
    async fn receive(&mut self, batch: MessageBatch) -> Result<(), Closed> {
        if let Err(status) = self.handler.check_removed(self.from) {
            return self.close(status).await;
        }
        if let Err(lost) = self.counts.receive(&batch) {
            return self.close(Status::data_loss(lost.to_string())).await;
        }
        self.metrics.received_bytes.add(batch.encoded_len() as u64);
        if let Some(reverse) = &self.reverse {
            reverse.record_received();
        }
        match self.handler.peers.disk_spaces().own() == DiskSpace::Full && has_entries(&batch) {
            true => self.held = Some(batch),
            false => self.handle(batch),
        }
        Ok(())
    }

    /// Begins to handle the requests of a batch in order, which keeps entries in order. Passes responses to their
    /// callers.
    fn handle(&mut self, batch: MessageBatch) {
        for message in batch.messages {
            if is_reverse(&message) {
                self.reverse_pending.complete(message);
            } else {
                let handler = self.handler.clone();
                self.pending.push(async move { handler.respond(message).await }.boxed());
            }
        }
    }

    /// Sends a response, with others that are ready.
    async fn respond(&mut self, response: Result<Message, Status>) -> Result<(), Closed> {
        let mut messages = Vec::with_capacity(1);
        let mut next = Some(response);
        while let Some(response) = next {
            match response {
                Ok(response) => messages.push(response),
                Err(status) => {
                    self.send(messages).await?;
                    return self.close(status).await;
                }
            }
            let has_room = messages.len() < BATCH_RESPONSES;
            next = has_room.then(|| self.pending.next().now_or_never()?).flatten();
        }
        self.send(messages).await
    }

    /// Sends a request of this member.
    async fn call(&mut self, mut call: PeerCall) -> Result<(), Closed> {
        (call.request.from, call.request.to) = (self.handler.member.0, self.from.0);
        let (request, _) = self.reverse_pending.insert(call);
        self.send(vec![request]).await
    }

    async fn send(&mut self, messages: Vec<Message>) -> Result<(), Closed> {
        let mut batch = MessageBatch { messages };
        self.counts.send(&mut batch);
        self.metrics.sent_bytes.add(batch.encoded_len() as u64);
        self.responses.send(Ok(batch)).await.map_err(|_| Closed)
    }

    /// Ends the stream with an error.
    async fn close(&mut self, status: Status) -> Result<(), Closed> {
        // The other member may have closed it already.
        let _ = self.responses.send(Err(status)).await;
        Err(Closed)
    }
}

fn has_entries(batch: &MessageBatch) -> bool {
    let appends = MessageType::MsgApp as i32;
    batch.messages.iter().any(|message| message.r#type == appends && !message.entries.is_empty())
}

async fn next_call(reverse: &mut Option<ReverseReceiver>) -> PeerCall {
    match reverse {
        Some(reverse) => reverse.next().await,
        None => std::future::pending().await,
    }
}
