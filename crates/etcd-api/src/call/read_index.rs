//! Waits until this member is up to date, with the errors of etcd.

use std::time::Duration;

use etcd_apply::Reply;
use etcd_grpc::deadline::{Deadline, SetBy};
use etcd_raft::{RaftInternals, ReadError};
use tokio::time::Instant;

use crate::Error;

/// The time limit for applying all committed entries (etcd: 1 s).
pub(crate) const APPLY_TIMEOUT: Duration = Duration::from_secs(1);

/// Waits until this member has applied all entries that were committed before this call. After an
/// election it asks the new leader.
pub(crate) async fn make_linearizable(
    raft: &RaftInternals<Reply>,
    deadline: Deadline,
) -> Result<(), Error> {
    loop {
        return match (raft.wait_for_read_index(deadline.at).await, deadline.set_by) {
            (Ok(()), _) => Ok(()),
            (Err(ReadError::LeaderChanged), _) => continue,
            (Err(ReadError::TimedOut), SetBy::Client) => Err(Error::DeadlineExceeded),
            (Err(ReadError::TimedOut), SetBy::Member) => Err(Error::Timeout),
            (Err(ReadError::Stopped), _) => Err(Error::Stopped),
        };
    }
}

/// Waits until this member has applied all committed entries.
pub(crate) async fn wait_until_applied(raft: &RaftInternals<Reply>) -> Result<(), Error> {
    raft.caught_up(Instant::now() + APPLY_TIMEOUT).await.map_err(not_applied)
}

pub(crate) fn not_applied(error: ReadError) -> Error {
    match error {
        ReadError::Stopped => Error::Stopped,
        ReadError::TimedOut | ReadError::LeaderChanged => Error::TimeoutWaitAppliedIndex,
    }
}
