//! Waits until this member is up to date, with the errors of etcd.

use std::time::Duration;

use etcd_apply::Reply;
use etcd_grpc::deadline::{Deadline, SetBy};
use etcd_raft::{Raft, ReadError};
use tokio::time::Instant;

use crate::Error;

/// The time limit for applying all committed entries (etcd: 1 s).
pub(crate) const APPLY_TIMEOUT: Duration = Duration::from_secs(1);

/// Waits until this member has applied all entries that were committed before this call.
pub(crate) async fn make_linearizable(raft: &Raft<Reply>, deadline: Deadline) -> Result<(), Error> {
    raft.wait_for_read_index(deadline.at).await.map_err(|error| match (error, deadline.set_by) {
        (ReadError::TimedOut, SetBy::Client) => Error::DeadlineExceeded,
        (ReadError::TimedOut, SetBy::Member) => Error::Timeout,
        (ReadError::LeaderChanged, _) => Error::LeaderChanged,
        (ReadError::Stopped, _) => Error::Stopped,
    })
}

/// Waits until this member has applied all committed entries.
pub(crate) async fn wait_until_applied(raft: &Raft<Reply>) -> Result<(), Error> {
    raft.caught_up(Instant::now() + APPLY_TIMEOUT).await.map_err(not_applied)
}

pub(crate) fn not_applied(error: ReadError) -> Error {
    match error {
        ReadError::Stopped => Error::Stopped,
        ReadError::TimedOut | ReadError::LeaderChanged => Error::TimeoutWaitAppliedIndex,
    }
}
