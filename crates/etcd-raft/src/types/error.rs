//! The errors of this crate.

/// Raft cannot start, or has failed. The process must end.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The log or the state cannot be read or written.
    #[error(transparent)]
    Storage(#[from] etcd_storage::Error),
    /// The log or the state is unreadable, or they do not fit each other.
    #[error("{0}")]
    Damaged(String),
    /// The consensus has stopped.
    #[error("raft stopped: {0}")]
    Stopped(String),
}

/// Why a proposal has no reply.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ProposeError {
    /// No leader accepted it before the deadline: it has no effect.
    #[error("no leader accepted the proposal in time")]
    NotAccepted,
    /// The leader lacks disk space (see [`RaftInternals::lacks_disk_space`](crate::RaftInternals::lacks_disk_space)), or too many
    /// proposals wait for a leader: it has no effect.
    #[error("the leader is not accepting proposals")]
    Dropped,
    /// It was sent or appended, but not applied here before the deadline: it may still take effect. Or it was applied
    /// with a snapshot, which has no replies.
    #[error("the outcome of the proposal is unknown")]
    Unknown,
    /// This member is stopping.
    #[error("the member is stopping")]
    Stopped,
}

/// Why a linearizable read is not possible.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ReadError {
    /// A new leader became known while the read waited.
    #[error("the leader changed")]
    LeaderChanged,
    /// No leader confirmed an index, or it was not applied here, before the deadline.
    #[error("no read index in time")]
    TimedOut,
    /// This member is stopping.
    #[error("the member is stopping")]
    Stopped,
}

/// Why the members were not changed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ChangeError {
    /// The current members do not allow it. Nothing has changed.
    #[error(transparent)]
    Refused(#[from] etcd_membership::Error),
    /// The change was not applied in time. It may still be.
    #[error("the members were not changed in time")]
    TimedOut,
    /// This member is stopping.
    #[error("the member is stopping")]
    Stopped,
}

/// Why leadership was not transferred.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum TransferError {
    /// This member does not lead.
    #[error("not leader")]
    NotLeader,
    /// The target is unknown or has no vote.
    #[error("bad leader transferee")]
    BadTarget,
    /// The target did not become leader in time.
    #[error("leader transfer took too long")]
    TimedOut,
    /// This member is stopping.
    #[error("the member is stopping")]
    Stopped,
}
