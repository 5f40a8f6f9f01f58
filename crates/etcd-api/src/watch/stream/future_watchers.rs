//! Cancels the watchers that start [beyond a recovery](etcd_grpc::future_watchers).
//!
//! A follower may only lag, so a read index decides. The watcher is created first, and the call goes on meanwhile:
//! as in etcd, a member without a quorum serves watches.

use std::collections::BTreeMap;
use std::mem::take;
use std::time::Duration;

use etcd_apply::Reply;
use etcd_raft::{RaftInternals, ReadError};
use futures_util::future::BoxFuture;
use tokio::time::Instant;

/// A read index that takes longer is requested again.
const READ_INDEX_TIMEOUT: Duration = Duration::from_secs(10);

/// The start revisions of watchers, by their ids.
pub(super) type StartRevisions = BTreeMap<i64, i64>;

/// The watchers of one call that wait for a read index. Each of them counts as a watcher, which bounds them.
#[derive(Default)]
pub(super) struct FutureWatchers {
    /// They were created after `read_index` was requested, so they need the next one.
    waiting: StartRevisions,
    checking: StartRevisions,
    read_index: Option<BoxFuture<'static, ()>>,
}

impl FutureWatchers {
    pub(super) fn add(&mut self, id: i64, start_revision: i64) {
        self.waiting.insert(id, start_revision);
    }

    pub(super) fn remove(&mut self, id: i64) {
        self.waiting.remove(&id);
        self.checking.remove(&id);
    }

    pub(super) fn is_empty(&self) -> bool {
        self.waiting.is_empty() && self.checking.is_empty()
    }

    /// Returns watchers once this member has applied all that was committed when they were created. Cancel safe.
    pub(super) async fn next(&mut self, raft: &RaftInternals<Reply>) -> StartRevisions {
        let read_index = self.read_index.get_or_insert_with(|| {
            self.checking = take(&mut self.waiting);
            Box::pin(wait_for_read_index(raft.clone()))
        });
        read_index.await;
        self.read_index = None;
        take(&mut self.checking)
    }
}

/// Completes when this member has applied all that was committed at the first poll.
pub(super) async fn wait_for_read_index(raft: RaftInternals<Reply>) {
    loop {
        match raft.wait_for_read_index(Instant::now() + READ_INDEX_TIMEOUT).await {
            Ok(()) => return,
            Err(ReadError::LeaderChanged | ReadError::TimedOut) => {}
            // The call ends, and its client resumes at another member.
            Err(ReadError::Stopped) => std::future::pending().await,
        }
    }
}
