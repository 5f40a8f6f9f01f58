//! Cancels streams when the member stops, or when it has lost the leader that a client requires.

use std::future::Future;
use std::pin::Pin;
use std::task::{Context, Poll};

use axum::http::HeaderMap;
use etcd_apply::Reply;
use etcd_grpc::header_lookup::find_header;
use etcd_raft::RaftInternals;
use futures_util::future::BoxFuture;
use futures_util::stream::{FuturesUnordered, StreamExt as _};

use crate::{Error, Stopping};

/// The metadata with which a client requires a leader.
const REQUIRE_LEADER: &str = "hasleader";

/// Completes with the error that a stream must end with.
///
/// A stream polls this whenever it waits. `FuturesUnordered` polls the inner future only after a
/// wake-up, which avoids locks that all streams share.
pub(crate) struct Cancellation(FuturesUnordered<BoxFuture<'static, Error>>);

impl Future for Cancellation {
    type Output = Error;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Error> {
        self.0.poll_next_unpin(cx).map(|error| error.expect("it is not polled after its end"))
    }
}

impl Cancellation {
    /// The cancellation of a stream whose request has these headers. It completes when the member
    /// stops. If the client [requires a leader](requires_leader), it also completes once this
    /// member has had no leader at three consecutive checks, one per election timeout.
    pub(crate) fn new(
        stopping: &Stopping,
        raft: &RaftInternals<Reply>,
        headers: &HeaderMap,
    ) -> Cancellation {
        let stopping = stopping.clone();
        let leader_lost = requires_leader(headers).then(|| raft.leader_lost());
        let cancellation: BoxFuture<'static, Error> = Box::pin(async move {
            let leader_lost = async {
                match leader_lost {
                    Some(lost) => lost.await,
                    None => std::future::pending().await,
                }
            };
            tokio::select! {
                () = stopping.draining() => Error::Stopped,
                () = leader_lost => Error::NoLeader,
            }
        });
        Cancellation(FuturesUnordered::from_iter([cancellation]))
    }
}

/// Whether the client wants its calls rejected, and its streams ended, while there is no leader.
pub(crate) fn requires_leader(headers: &HeaderMap) -> bool {
    find_header(headers, REQUIRE_LEADER).is_some_and(|value| value == "true")
}
