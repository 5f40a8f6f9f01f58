//! A call of LeaseKeepAlive at one member, which stays open for further batches.

use std::collections::VecDeque;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use etcd_proto::etcdserverpb::{LeaseKeepAliveRequest, LeaseKeepAliveResponse};
use etcd_proto::grpc_framing::with_prefix;
use etcd_transport::SharedConnection;
use futures_util::{Stream, StreamExt as _, TryFutureExt as _};
use http_body::Frame;
use http_body_util::StreamBody;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Status;
use tonic::body::Body;

use crate::grpc::caller::Caller;
use crate::grpc::codec::{Messages, decode, encode};
use crate::grpc::methods;
use crate::grpc::upstream::Upstream;

/// A stream of the result for each lease. Members respond in order, so an error belongs to the first lease without
/// a response.
pub(super) struct RenewalCall {
    connection: Arc<SharedConnection>,
    batches: mpsc::Sender<Bytes>,
    responses: Messages,
    unanswered: VecDeque<i64>,
    /// How many batches it has been given.
    sent: u64,
}

impl RenewalCall {
    /// The call starts when it is polled.
    pub(super) fn new(
        upstream: Arc<Upstream>,
        connection: Arc<SharedConnection>,
        caller: &Caller,
    ) -> RenewalCall {
        let (batches, queued) = mpsc::channel(1);
        let frames = ReceiverStream::new(queued).map(|batch| Ok::<_, Status>(Frame::data(batch)));
        let request = caller.request(methods::LEASE_KEEP_ALIVE, Body::new(StreamBody::new(frames)));
        let used = connection.clone();
        let responses =
            async move { upstream.open(&used, request).await }.try_flatten_stream().boxed();
        RenewalCall { connection, batches, responses, unanswered: VecDeque::new(), sent: 0 }
    }

    pub(super) fn uses(&self, connection: &Arc<SharedConnection>) -> bool {
        Arc::ptr_eq(&self.connection, connection)
    }

    /// Whether each request has had its response. Only then is a later response that of a later request.
    pub(super) fn is_idle(&self) -> bool {
        self.unanswered.is_empty()
    }

    /// Sends a batch. The call must be idle.
    pub(super) fn renewing<'i>(mut self, ids: impl Iterator<Item = &'i i64>) -> RenewalCall {
        self.unanswered.extend(ids);
        let request = |&id: &i64| with_prefix(&encode(&LeaseKeepAliveRequest { id }));
        // This fails only if the call has ended, which its responses report.
        let _ = self.batches.try_send(self.unanswered.iter().flat_map(request).collect());
        self.sent += 1;
        self
    }

    /// Completes when the member has ended the call.
    pub(super) async fn close(mut self) {
        drop(self.batches);
        self.responses.next().await;
    }
}

impl Stream for RenewalCall {
    type Item = (i64, Result<Bytes, Status>);

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let result = ready!(self.responses.poll_next_unpin(context));
        Poll::Ready(match result {
            None => None,
            // The call may have ended before this batch, so a new one decides.
            Some(Err(_)) if self.sent > 1 => None,
            Some(Err(status)) => self.unanswered.front().map(|id| (*id, Err(status))),
            Some(Ok(message)) => {
                let expected = self.unanswered.pop_front();
                let response = decode::<LeaseKeepAliveResponse>(message.clone());
                response.map_or(expected, |it| Some(it.id)).map(|id| (id, Ok(message)))
            }
        })
    }
}
