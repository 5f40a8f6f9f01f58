//! Renews the leases of many clients in batches, with each lease once. A caller's batches follow each other in one call.
//!
//! Invariant: a client's response comes from a renewal that was sent after its request arrived. So
//! the lease lives for the TTL from the moment of the request, as it does without a proxy.

mod call;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use etcd_grpc::status_compat::convert_stream_status;
use etcd_proto::etcdserverpb::LeaseKeepAliveRequest;
use futures_util::StreamExt as _;
use futures_util::stream::SelectAll;
use tokio::sync::{mpsc, oneshot};
use tokio::time::timeout;
use tonic::Status;

use crate::grpc::caller::Caller;
use crate::grpc::codec::{Messages, decode};
use crate::grpc::renewals::call::RenewalCall;
use crate::grpc::shared_map::SharedMap;
use crate::grpc::upstream::{Upstream, ended_early, is_unavailable};

/// The most renewals in progress for one client's stream, in one batch, and waiting for a batch.
const MAX_PER_STREAM: usize = 1024;
const MAX_BATCH: usize = 4096;
const MAX_QUEUED: usize = 1 << 20;
/// How long a member may be silent before the next one gets the batch too. Leases must not expire
/// because one member hangs or is cut off.
const HEDGE_DELAY: Duration = Duration::from_millis(300);
/// Longer than a member's own request timeout.
const BATCH_TIMEOUT: Duration = Duration::from_secs(10);

type Reply = oneshot::Sender<Result<Bytes, Status>>;
/// The clients that wait, by lease.
type Batch = BTreeMap<i64, Vec<Reply>>;

/// A queue of renewals for each caller.
pub(crate) struct Renewals {
    upstream: Arc<Upstream>,
    queues: SharedMap<Caller, mpsc::Sender<(i64, Reply)>>,
}

impl Renewals {
    pub(crate) fn new(upstream: Arc<Upstream>) -> Renewals {
        Renewals { upstream, queues: SharedMap::new() }
    }

    /// The responses to a call of LeaseKeepAlive, in the order of its requests.
    pub(crate) fn serve(&self, caller: &Caller, requests: Messages) -> Messages {
        let queue = self.queues.get_or_make(caller, || {
            let (sender, receiver) = mpsc::channel(MAX_QUEUED);
            tokio::spawn(renew_batches(self.upstream.clone(), caller.clone(), receiver));
            sender
        });
        let renewals = requests.map(move |request| {
            let queue = queue.clone();
            async move {
                let LeaseKeepAliveRequest { id } =
                    request.and_then(decode).map_err(convert_stream_status)?;
                let (reply, response) = oneshot::channel();
                let queued = queue.value.try_send((id, reply));
                queued.map_err(|_| Status::unavailable("grpc-proxy: too many lease renewals"))?;
                response.await.map_err(|_| ended_early())?
            }
        });
        renewals.buffered(MAX_PER_STREAM).boxed()
    }
}

async fn renew_batches(
    upstream: Arc<Upstream>,
    caller: Caller,
    mut queue: mpsc::Receiver<(i64, Reply)>,
) {
    let (mut requests, mut call) = (Vec::new(), None);
    while queue.recv_many(&mut requests, MAX_BATCH).await > 0 {
        let mut batch = Batch::new();
        for (id, reply) in requests.drain(..) {
            batch.entry(id).or_default().push(reply);
        }
        loop {
            // The lease of a client that has left must expire.
            batch.retain(|_, replies| !replies.iter().all(Reply::is_closed));
            if batch.is_empty() {
                break;
            }
            let renewed =
                timeout(BATCH_TIMEOUT, renew(&upstream, &caller, &mut batch, &mut call)).await;
            if let Err(status) = renewed.unwrap_or_else(|_| Err(etcd_grpc::statuses::timeout())) {
                respond(std::mem::take(&mut batch).into_values().flatten(), &Err(status));
            }
        }
    }
    if let Some(call) = call {
        // Lets the member end the call, which it would otherwise count as cancelled.
        let _ = timeout(HEDGE_DELAY, call.close()).await;
    }
}

/// Responds to the clients of a batch, until it is empty or a member refuses one of its leases.
/// Fails if no member is available. `open` is the call that has answered the last batch.
async fn renew(
    upstream: &Arc<Upstream>,
    caller: &Caller,
    batch: &mut Batch,
    open: &mut Option<RenewalCall>,
) -> Result<(), Status> {
    let mut connections = upstream.renewal_pool.connections().await?;
    let mut attempts = SelectAll::new();
    if let Some(call) = open.take()
        && let Some(at) = connections.iter().position(|it| call.uses(it))
    {
        // Its member gets a new call last.
        connections.rotate_left(at + 1);
        attempts.push(call.renewing(batch.keys()));
    }
    let mut untried = connections.into_iter();
    let mut failure = ended_early();
    while !batch.is_empty() {
        match timeout(HEDGE_DELAY, attempts.next()).await {
            Ok(Some((_, Err(status)))) if is_unavailable(&status) => failure = status,
            Ok(Some((id, result))) => {
                respond(batch.remove(&id).unwrap_or_default(), &result);
                if result.is_err() {
                    return Ok(());
                }
            }
            Ok(None) | Err(_) => match untried.next() {
                Some(connection) => {
                    let call = RenewalCall::new(upstream.clone(), connection, caller);
                    attempts.push(call.renewing(batch.keys()));
                }
                None if attempts.is_empty() => return Err(failure),
                None => {}
            },
        }
    }
    *open = attempts.into_iter().find(RenewalCall::is_idle);
    Ok(())
}

fn respond(replies: impl IntoIterator<Item = Reply>, result: &Result<Bytes, Status>) {
    for reply in replies {
        // The client may have left.
        let _ = reply.send(result.clone());
    }
}
