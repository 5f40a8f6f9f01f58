//! Promotes a learner to a voter. Only the leader knows whether it has caught up.

use std::sync::Arc;
use std::time::Duration;

use etcd_apply::{Reply, Views};
use etcd_grpc::deadline::Deadline;
use etcd_membership::{Change, MemberId};
use etcd_raft::RaftInternals;
use tokio::time::Instant;

use crate::authorization::authorizer::Authorizer;
use crate::call::caller::Caller;
use crate::call::read_index::wait_until_applied;
use crate::cluster::member_changes::MemberChanges;
use crate::cluster::promotion_client::{PromotionForwarder, failure_reason};
use crate::leader_link::{Leader, LeaderLink};
use crate::{Error, Limits, Metrics, Reconfiguration, Strictness};

/// The percentage of the leader's log that a learner must have (etcd: 90).
const READY_PERCENT: u64 = 90;
/// The pause before the leader is asked again (etcd: 500 ms).
const RETRY_INTERVAL: Duration = Duration::from_millis(500);

/// Promotes learners.
pub(crate) struct Promoter {
    pub(super) raft: RaftInternals<Reply>,
    pub(super) views: Views,
    pub(super) limits: Limits,
    pub(super) reconfiguration: Reconfiguration,
    pub(super) metrics: Metrics,
    pub(super) authorizer: Arc<Authorizer>,
    pub(super) leader_link: Arc<LeaderLink>,
    pub(super) changes: Arc<MemberChanges>,
    pub(super) forwarder: Arc<PromotionForwarder>,
}

impl Promoter {
    /// Promotes a learner on the leader, and waits until this member has applied the change.
    pub(crate) async fn promote(
        &self,
        caller: &Caller,
        id: MemberId,
        deadline: Deadline,
    ) -> Result<(), Error> {
        let promoted = self.promote_locally(caller, id, deadline).await;
        match &promoted {
            Ok(()) => self.metrics.requests().learners_promoted.increment(),
            Err(Error::NotLeader) => return self.promote_remotely(caller, id, deadline).await,
            Err(error) => self.metrics.requests().count_failed_promotion(failure_reason(error)),
        }
        promoted
    }

    async fn promote_locally(
        &self,
        caller: &Caller,
        id: MemberId,
        deadline: Deadline,
    ) -> Result<(), Error> {
        self.authorizer.permit_admin(caller, deadline).await?;
        self.check_ready(id).await?;
        let is_strict = self.reconfiguration.strictness == Strictness::Strict;
        if is_strict && !self.views.cluster().members.is_ready_to_promote() {
            return Err(Error::NotEnoughStartedMembers);
        }
        self.changes.change_members(Change::Promote(id), deadline).await
    }

    /// Checks on the leader that a learner has caught up.
    async fn check_ready(&self, id: MemberId) -> Result<(), Error> {
        wait_until_applied(&self.raft).await?;
        let progress = self.raft.progress(id).ok_or(Error::NotLeader)?;
        let matched = progress.member.ok_or(Error::MemberNotFound)?;
        // It gets its vote at once, so the quorum may need it.
        let is_down = self.views.is_learner(id) && !self.raft.is_active_since(id, Instant::now());
        match is_down || matched.saturating_mul(100) < progress.leader.saturating_mul(READY_PERCENT)
        {
            true => Err(Error::LearnerNotReady),
            false => Ok(()),
        }
    }

    async fn promote_remotely(
        &self,
        caller: &Caller,
        id: MemberId,
        deadline: Deadline,
    ) -> Result<(), Error> {
        let until = deadline.at.min(Instant::now() + self.limits.request_timeout);
        while Instant::now() < until {
            match self.leader_link.wait_for_leader(until).await? {
                Leader::Local => match self.promote_locally(caller, id, deadline).await {
                    Err(Error::NotLeader) => {}
                    promoted => return promoted,
                },
                Leader::Remote(leader) => {
                    let promoted =
                        self.forwarder.request_promotion(&leader, caller, id, until).await;
                    if let Some(promoted) = promoted {
                        promoted?;
                        return self.wait_until_promoted(id, deadline).await;
                    }
                }
            }
            tokio::time::sleep_until(until.min(Instant::now() + RETRY_INTERVAL)).await;
        }
        Err(Error::Timeout)
    }

    async fn wait_until_promoted(&self, id: MemberId, deadline: Deadline) -> Result<(), Error> {
        let change = Change::Promote(id);
        let made = self.raft.wait_until_made(&change);
        match tokio::time::timeout_at(deadline.at, made).await {
            Ok(made) => Ok(made?),
            Err(_) => Err(Error::DeadlineExceeded),
        }
    }
}
