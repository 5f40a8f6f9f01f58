//! A stream that another member has opened.

use std::sync::Arc;
use std::time::Duration;

use etcd_peer_protocol::{
    DEFERRABLE, MessageCounts, MessageStream, PeerCall, PendingCalls, REVERSE, ReverseReceiver,
    is_reverse,
};
use etcd_proto::raftpb::{Message, MessageBatch, MessageType};
use futures_util::SinkExt as _;
use futures_util::future::{BoxFuture, FutureExt as _};
use futures_util::stream::{FuturesUnordered, StreamExt as _};
use prost::Message as _;
use tokio::task::unconstrained;
use tokio::time::{Instant, sleep_until};
use tonic::Status;

use crate::PeerMetrics;
use crate::inbound::message_handler::MessageHandler;
use crate::peers::gate::Remote;

/// Requests of one stream that are handled concurrently.
const REQUESTS_IN_FLIGHT: usize = 256;
/// The most responses of a batch.
const BATCH_RESPONSES: usize = 256;

/// What to do when a request was handled.
enum Handled {
    Respond(Message),
    /// The other member does not wait for this response, so it can share a later write.
    Defer(Message),
    /// The request was one-way.
    Done,
}

/// The stream, with the requests that are handled.
pub(crate) struct IncomingStream {
    handler: Arc<MessageHandler>,
    from: Remote,
    metrics: Arc<PeerMetrics>,
    stream: MessageStream,
    /// The next batch.
    unsent: Vec<Message>,
    /// When the last batch was sent, or else when the first request after a pause arrived.
    last_sent: Instant,
    pending: FuturesUnordered<BoxFuture<'static, Result<Handled, Status>>>,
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

impl IncomingStream {
    pub(crate) fn new(
        handler: Arc<MessageHandler>,
        from: Remote,
        metrics: Arc<PeerMetrics>,
        stream: MessageStream,
        reverse: Option<ReverseReceiver>,
    ) -> IncomingStream {
        let (pending, held) = (FuturesUnordered::new(), None);
        let reverse_pending = PendingCalls::new(REVERSE);
        IncomingStream {
            handler,
            from,
            metrics,
            stream,
            unsent: Vec::new(),
            last_sent: Instant::now(),
            pending,
            held,
            reverse,
            reverse_pending,
            counts: MessageCounts::default(),
        }
    }

    /// Handles requests until the stream ends. While requests are handled, the other member gets a message at least
    /// each `keep_alive_interval`.
    pub(crate) async fn run(mut self, keep_alive_interval: Duration) {
        self.metrics.connected();
        // An error means that the other member is gone, or was refused.
        let _ = self.handle_messages(keep_alive_interval).await;
        self.reverse_pending.fail("the peer closed the stream");
        self.metrics.disconnected();
    }

    async fn handle_messages(&mut self, keep_alive_interval: Duration) -> Result<(), Closed> {
        let mut is_open = true;
        while is_open || !self.pending.is_empty() {
            let has_room = self.held.is_none() && self.pending.len() < REQUESTS_IN_FLIGHT;
            let has_deferred = !self.unsent.is_empty();
            let is_working = !self.pending.is_empty() || self.held.is_some() || has_deferred;
            // Deferred responses leave before the other member would ping for them.
            let due = self.last_sent + keep_alive_interval / if has_deferred { 2 } else { 1 };
            tokio::select! {
                biased;
                Some(handled) = self.pending.next(), if !self.pending.is_empty() => {
                    self.respond(handled).await?;
                }
                call = next_call(&mut self.reverse) => self.call(call).await?,
                batch = self.stream.incoming.next(), if is_open && has_room => match batch {
                    // A piece of a long request has arrived.
                    Some(Ok(batch)) if batch.messages.is_empty() => if Instant::now() >= due {
                        self.flush().await?;
                    },
                    Some(Ok(batch)) => {
                        if !is_working {
                            self.last_sent = Instant::now();
                        }
                        self.receive(batch).await?;
                    }
                    Some(Err(status)) => {
                        self.metrics.receive_failures.increment();
                        return self.close(status).await;
                    }
                    None => (is_open, self.reverse) = (false, None),
                },
                () = self.handler.wait_for_space(self.held.as_ref().map_or(&[], |it| &it.messages)),
                    if self.held.is_some() => {
                    let held = self.held.take();
                    held.into_iter().for_each(|batch| self.handle(batch));
                }
                () = async { sleep_until(due).await }, if is_working => self.flush().await?,
            }
        }
        Ok(())
    }

    /// Begins to handle requests, or holds them while there is no disk space.
    async fn receive(&mut self, batch: MessageBatch) -> Result<(), Closed> {
        if let Err(status) = self.handler.peers.gate().check_incoming(&self.from) {
            return self.close(status).await;
        }
        if let Err(lost) = self.counts.receive(&batch) {
            return self.close(Status::data_loss(lost.to_string())).await;
        }
        self.metrics.received_bytes.add(batch.encoded_len() as u64);
        if let Some(reverse) = &self.reverse {
            reverse.record_received();
        }
        match self.handler.lacks_space_for(&batch.messages) {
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
                // If tokio's budget ran out, it would resume the requests in reverse order.
                self.pending
                    .push(unconstrained(handle_request(self.handler.clone(), message)).boxed());
            }
        }
    }

    /// Sends a response, with others that are ready.
    async fn respond(&mut self, handled: Result<Handled, Status>) -> Result<(), Closed> {
        let (mut next, mut is_awaited) = (Some(handled), false);
        while let Some(handled) = next {
            is_awaited |= matches!(handled, Ok(Handled::Respond(_)));
            match handled {
                Ok(Handled::Respond(response) | Handled::Defer(response)) => {
                    self.unsent.push(response)
                }
                Ok(Handled::Done) => {}
                Err(status) => return self.close(status).await,
            }
            if self.unsent.len() >= BATCH_RESPONSES {
                return self.flush().await;
            }
            next = self.pending.next().now_or_never().flatten();
        }
        if is_awaited { self.flush().await } else { Ok(()) }
    }

    /// Sends a request of this member.
    async fn call(&mut self, mut call: PeerCall) -> Result<(), Closed> {
        if let Err(stuck) = self.reverse_pending.check_abandoned(self.last_sent) {
            return self.close(Status::unavailable(stuck.to_string())).await;
        }
        (call.request.from, call.request.to) = (self.handler.member.0, self.from.id.0);
        self.unsent.push(self.reverse_pending.insert(call).0);
        self.flush().await
    }

    /// Sends a batch, even an empty one.
    async fn flush(&mut self) -> Result<(), Closed> {
        let mut batch = MessageBatch { messages: std::mem::take(&mut self.unsent) };
        self.counts.send(&mut batch);
        self.metrics.sent_bytes.add(batch.encoded_len() as u64);
        self.stream.outgoing.send(Ok(batch)).await.map_err(|_| Closed)?;
        self.last_sent = Instant::now();
        Ok(())
    }

    /// Ends the stream with an error.
    async fn close(&mut self, status: Status) -> Result<(), Closed> {
        self.flush().await?;
        // The other member may have closed it already.
        let _ = self.stream.outgoing.send(Err(status)).await;
        Err(Closed)
    }
}

async fn handle_request(handler: Arc<MessageHandler>, request: Message) -> Result<Handled, Status> {
    let is_one_way = request.r#type == MessageType::MsgApp as i32 && request.sequence == 0;
    let is_deferrable = request.context == DEFERRABLE;
    let response = handler.respond(request).await?;
    Ok(if is_one_way {
        Handled::Done
    } else if is_deferrable && !response.reject {
        Handled::Defer(response)
    } else {
        Handled::Respond(response)
    })
}

async fn next_call(reverse: &mut Option<ReverseReceiver>) -> PeerCall {
    match reverse {
        Some(reverse) => reverse.next().await,
        None => std::future::pending().await,
    }
}
