//! The serializable and linearizable reads of the health checks.

use etcd_proto::etcdserverpb::RangeRequest;
use etcd_raft::ReadError;
use tokio::time::Instant;

use crate::AppState;

impl AppState {
    /// Fails if data are damaged. The error names no key, since probes need no authentication.
    pub(crate) fn check_damage(&self) -> Result<(), String> {
        self.views
            .storage
            .damage()
            .map_or(Ok(()), |_| Err("data are damaged; see the log".to_owned()))
    }

    /// Ignores damage on the only voter of a cluster. A lone member that failed its probes would be
    /// restarted or get no requests, which costs all its other keys.
    pub(crate) fn check_damage_unless_alone(&self) -> Result<(), String> {
        if self.views.cluster().members.voters().count() > 1 { self.check_damage() } else { Ok(()) }
    }

    /// Reads the locally applied state. The error is etcd's message.
    pub(crate) fn read_serializable(&self) -> Result<(), String> {
        // An empty key matches nothing; the read only proves that the store responds.
        let range = RangeRequest { limit: 1, keys_only: true, ..RangeRequest::default() };
        self.views.range(&range).map(drop).map_err(|error| error.to_string())
    }

    /// Reads the state after waiting for the read index. The error is etcd's message.
    pub(crate) async fn read_linearizable(&self) -> Result<(), String> {
        self.wait_for_read_index().await?;
        if self.raft.is_disputed() {
            return Err("etcdserver: corrupt cluster".to_owned());
        }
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
