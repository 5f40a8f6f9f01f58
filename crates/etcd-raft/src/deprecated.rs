//! Earlier names of public items.

use bytes::Bytes;
use etcd_membership::MemberId;
use etcd_storage::{Log, Storage};
use tokio::time::Instant;

use crate::{Error, LogStats, Metrics, ProposeError, Raft, ReadError};

/// The earlier name of [`Metrics`].
#[deprecated(note = "renamed to `Metrics`")]
pub use crate::Metrics as Figures;

/// The earlier name of [`PeerMetrics`](crate::PeerMetrics).
#[deprecated(note = "renamed to `PeerMetrics`")]
pub use crate::PeerMetrics as PeerFigures;

/// The earlier name of [`LogStats`].
#[deprecated(note = "renamed to `LogStats`")]
pub use crate::LogStats as LogFacts;

/// The earlier name of [`force_new_cluster`](crate::force_new_cluster).
///
/// # Errors
/// The log or the state cannot be read or written.
#[deprecated(note = "renamed to `force_new_cluster`")]
pub async fn make_alone(log: &Log, storage: &Storage, member: MemberId) -> Result<(), Error> {
    crate::force_new_cluster(log, storage, member).await
}

impl<R: Send + 'static> Raft<R> {
    /// The earlier name of [`Raft::wait_for_read_index`].
    ///
    /// # Errors
    /// As there.
    #[deprecated(note = "renamed to `wait_for_read_index`")]
    pub async fn read_barrier(&self, deadline: Instant) -> Result<(), ReadError> {
        self.wait_for_read_index(deadline).await
    }

    /// The earlier name of [`Raft::propose_with_id`].
    ///
    /// # Errors
    /// As there.
    #[deprecated(note = "renamed to `propose_with_id`")]
    pub async fn propose_as(
        &self,
        command: Bytes,
        deadline: Instant,
        on_id: impl FnOnce(u64),
    ) -> Result<R, ProposeError> {
        self.propose_with_id(command, deadline, on_id).await
    }

    /// The earlier name of [`Raft::log_stats`].
    #[deprecated(note = "renamed to `log_stats`")]
    pub fn log_facts(&self) -> Option<LogStats> {
        self.log_stats()
    }

    /// The earlier name of [`Raft::metrics`].
    #[deprecated(note = "renamed to `metrics`")]
    pub fn figures(&self) -> &Metrics {
        self.metrics()
    }
}
