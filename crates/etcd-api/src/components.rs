//! What the handlers of all services are built from.

use std::sync::Arc;
use std::time::Duration;

use etcd_apply::{Reply, Views};
use etcd_membership::MemberId;
use etcd_raft::RaftInternals;

use crate::admission::accounting::Admission;
use crate::authorization::authorizer::Authorizer;
use crate::call::response_header::ResponseHeaders;
use crate::leader_link::LeaderLink;
use crate::pipeline::Pipeline;
use crate::proposal::client_writes::ClientWrites;
use crate::proposal::proposer::Proposer;
use crate::proposal::quota::QuotaAlarm;
use crate::{Authentication, Limits, Metrics, Stopping};

/// The parts that several services use. Each exists once in a member.
pub(crate) struct Components {
    pub(crate) raft: RaftInternals<Reply>,
    pub(crate) views: Views,
    pub(crate) member_id: MemberId,
    pub(crate) limits: Limits,
    /// The history that periodic auto compaction keeps; zero without that.
    pub(crate) retention: Duration,
    pub(crate) metrics: Metrics,
    pub(crate) stopping: Stopping,
    pub(crate) authentication: Authentication,
    pub(crate) headers: Arc<ResponseHeaders>,
    pub(crate) authorizer: Arc<Authorizer>,
    pub(crate) admission: Arc<Admission>,
    pub(crate) proposer: Arc<Proposer>,
    pub(crate) quota: Arc<QuotaAlarm>,
    pub(crate) writer: Arc<ClientWrites>,
    pub(crate) pipeline: Pipeline,
    pub(crate) leader_link: Arc<LeaderLink>,
}
