//! The serializable and linearizable reads of the health checks.

use etcd_proto::etcdserverpb::RangeRequest;
use etcd_raft::ReadError;
use tokio::time::Instant;

use crate::AppState;

impl AppState {
    /// Reads the locally applied state. The error is etcd's message.
    pub(crate) fn read_serializable(&self) -> Result<(), String> {
        // An empty key matches nothing; the read only proves that the store responds.
        let range = RangeRequest { limit: 1, keys_only: true, ..RangeRequest::default() };
        self.views.range(&range).map(drop).map_err(|error| error.to_string())
    }

    /// Reads the state after waiting for the read index. The error is etcd's message.
    pub(crate) async fn read_linearizable(&self) -> Result<(), String> {
        self.wait_for_read_index().await?;
        self.read_serializable()
    }

    /// Waits until this member has applied everything that the cluster has committed. The error is
    /// etcd's message.
    pub(crate) async fn wait_for_read_index(&self) -> Result<(), String> {
        let confirmed = self.raft.wait_for_read_index(Instant::now() + self.request_timeout).await;
        confirmed.map_err(|error| {
            let text = match error {
                ReadError::TimedOut => "etcdserver: request timed out",
                ReadError::LeaderChanged => "etcdserver: leader changed",
                ReadError::Stopped => "etcdserver: server stopped",
            };
            text.to_owned()
        })
    }
}
