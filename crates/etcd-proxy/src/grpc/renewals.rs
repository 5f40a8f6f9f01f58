//! Renews the leases of many clients in batches: one call to a member, with each lease once.
//!
//! Invariant: a client's response comes from a renewal that was sent after its request arrived. So
//! the lease lives for the TTL from the moment of the request, as it does without a proxy.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use etcd_grpc::status_compat::convert_stream_status;
use etcd_proto::etcdserverpb::{LeaseKeepAliveRequest, LeaseKeepAliveResponse};
use etcd_proto::grpc_framing::with_prefix;
use etcd_transport::SharedConnection;
use futures_util::stream::{self, BoxStream, SelectAll};
use futures_util::{StreamExt as _, TryFutureExt as _, TryStreamExt as _};
use http_body_util::Full;
use tokio::sync::{mpsc, oneshot};
use tokio::time::timeout;
use tonic::Status;
use tonic::body::Body;

use crate::grpc::caller::Caller;
use crate::grpc::codec::{Messages, decode, encode};
use crate::grpc::methods;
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
    let mut requests = Vec::new();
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
            let renewed = timeout(BATCH_TIMEOUT, renew(&upstream, &caller, &mut batch)).await;
            if let Err(status) = renewed.unwrap_or_else(|_| Err(etcd_grpc::statuses::timeout())) {
                respond(std::mem::take(&mut batch).into_values().flatten(), &Err(status));
            }
        }
    }
}

/// Responds to the clients of a batch, until it is empty or a member refuses one of its leases.
/// Fails if no member is available.
async fn renew(upstream: &Upstream, caller: &Caller, batch: &mut Batch) -> Result<(), Status> {
    let connections = upstream.renewal_pool.connections().await?;
    let (mut untried, mut attempts) = (connections.iter(), SelectAll::new());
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
                    attempts.push(attempt(
                        upstream,
                        connection,
                        caller,
                        batch.keys().copied().collect(),
                    ));
                }
                None if attempts.is_empty() => return Err(failure),
                None => {}
            },
        }
    }
    if attempts.len() == 1 {
        // Lets the member end the call, which it would otherwise count as cancelled.
        let _ = timeout(HEDGE_DELAY, attempts.next()).await;
    }
    Ok(())
}

/// The result for each lease from one member. Members respond in order, so an error belongs to the
/// first lease without a response.
fn attempt<'a>(
    upstream: &'a Upstream,
    connection: &'a SharedConnection,
    caller: &Caller,
    ids: Vec<i64>,
) -> BoxStream<'a, (i64, Result<Bytes, Status>)> {
    let requests = ids.iter().flat_map(|&id| with_prefix(&encode(&LeaseKeepAliveRequest { id })));
    let body = Body::new(Full::new(requests.collect::<Bytes>()));
    let call = upstream.open(connection, caller.request(methods::LEASE_KEEP_ALIVE, body));
    let mut ids = ids.into_iter();
    let results = call.try_flatten_stream().into_stream().flat_map(move |result| {
        let expected = ids.next();
        let response = result.clone().and_then(decode::<LeaseKeepAliveResponse>);
        let id = response.map_or(expected, |response| Some(response.id));
        stream::iter(id.map(|id| (id, result)))
    });
    results.boxed()
}

fn respond(replies: impl IntoIterator<Item = Reply>, result: &Result<Bytes, Status>) {
    for reply in replies {
        // The client may have left.
        let _ = reply.send(result.clone());
    }
}
