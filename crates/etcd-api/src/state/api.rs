//! The state that all services share.

use etcd_apply::{Reply, Views};
use etcd_membership::{ClusterId, MemberId};
use etcd_raft::Raft;
use etcd_spans::Spans;

use crate::{
    AlarmLock, Authentication, Health, Leases, Limits, Metrics, Reconfiguration, Stopping,
};

/// A member as its gRPC services see it. Clones share its state.
#[derive(Clone)]
pub struct Api {
    /// Serves proposals and read index requests.
    pub raft: Raft<Reply>,
    /// The state that this member has applied.
    pub views: Views,
    /// The cluster id in headers of responses.
    pub cluster_id: ClusterId,
    /// The member id in headers of responses.
    pub member_id: MemberId,
    /// The limits of requests.
    pub limits: Limits,
    /// The versions that clients see.
    pub versions: Versions,
    /// Authenticates clients.
    pub authentication: Authentication,
    /// The state for leases that is not replicated.
    pub leases: Leases,
    /// The options for membership changes.
    pub reconfiguration: Reconfiguration,
    /// Lets this member raise one alarm at a time.
    pub alarming: AlarmLock,
    /// The status of the health service.
    pub health: Health,
    /// Counts calls.
    pub metrics: Metrics,
    /// Traces requests; `None` if tracing is disabled.
    pub spans: Option<Spans>,
    /// Signals that the member stops.
    pub stopping: Stopping,
}

/// The versions that clients see.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Versions {
    /// The version of the server, like "3.7.5".
    pub server: &'static str,
}

impl std::fmt::Debug for Api {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter
            .debug_struct("Api")
            .field("cluster_id", &self.cluster_id)
            .field("member_id", &self.member_id)
            .field("limits", &self.limits)
            .finish_non_exhaustive()
    }
}
