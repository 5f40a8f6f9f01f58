//! The members: their changes, their votes and their progress.

use std::sync::Arc;
use std::time::Duration;

use etcd_membership::{Change, Member, MemberId, Members};
use openraft::metrics::RaftServerMetrics;
use tokio::time::Instant;

use crate::leader::watch::Leader;
use crate::member_change::auto_promotion;
use crate::member_change::encoding::{ChangeRequest, ChangeResult};
use crate::recovery::member_status::MemberStatus;
use crate::types::openraft_types::TypeConfig;
use crate::{ChangeError, Position, Raft, RaftInternals, ReadError};

/// The pause before the leader is asked again, unless a new one is known earlier.
const RETRY_PAUSE: Duration = Duration::from_millis(20);

/// The length of the leader's log and of a member's.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Progress {
    /// The last index of the leader's log.
    pub leader: u64,
    /// The last index that the member is known to have; `None` if there is no such member.
    pub member: Option<u64>,
}

fn awaits_vote(metrics: &RaftServerMetrics<TypeConfig>, member: MemberId) -> bool {
    let membership = &metrics.membership_config;
    let shall_vote = membership.get_node(&member.0).is_some_and(|node| !node.is_learner);
    shall_vote && membership.voter_ids().all(|voter| voter != member.0)
}

impl<R: Send + 'static> Raft<R> {
    /// Makes the leader change the members, and waits until this member has applied the change, unless it is removed.
    /// The leader makes one change after the other.
    ///
    /// # Errors
    /// See [`ChangeError`].
    pub async fn change_members(
        &self,
        change: Change,
        deadline: Instant,
    ) -> Result<(), ChangeError> {
        self.request_change(ChangeRequest::Change(change.clone()), change, deadline).await
    }

    /// Sends a request whose effect on the members is `change`.
    async fn request_change(
        &self,
        request: ChangeRequest,
        change: Change,
        deadline: Instant,
    ) -> Result<(), ChangeError> {
        // A member may know that it was removed before it has the leader's response, or without it.
        let removes_itself = change == Change::Remove(self.shared.member);
        tokio::select! {
            changed = self.try_change(request, &change, deadline) => changed,
            () = self.removed(), if removes_itself => Ok(()),
            () = tokio::time::sleep_until(deadline) => Err(ChangeError::TimedOut),
            () = self.shared.tasks.stopping() => Err(ChangeError::Stopped),
        }
    }

    /// Waits until this member has applied the entry of a change.
    async fn wait_until_applied(&self, index: u64, deadline: Instant) -> Result<(), ChangeError> {
        self.applied(index, deadline).await.map_err(|error| match error {
            ReadError::Stopped => ChangeError::Stopped,
            ReadError::TimedOut | ReadError::LeaderChanged => ChangeError::TimedOut,
        })
    }

    async fn try_change(
        &self,
        request: ChangeRequest,
        change: &Change,
        deadline: Instant,
    ) -> Result<(), ChangeError> {
        let mut watch = self.shared.leader.clone();
        let mut may_be_applied = false;
        loop {
            let leader = watch.current();
            match self.shared.channels.member_changes.send(&leader, &request).await {
                Some(ChangeResult::Applied(index)) => {
                    if *change == Change::Remove(self.shared.member) {
                        // The leader sends it no more entries, so it may never apply this one.
                        let limit = Instant::now() + self.shared.election_timeout;
                        drop(tokio::time::timeout_at(deadline.min(limit), self.removed()).await);
                        return Ok(());
                    }
                    return self.wait_until_applied(index, deadline).await;
                }
                // An earlier request with an unknown result may have made the change.
                Some(ChangeResult::Rejected(error))
                    if may_be_applied && change.is_refused_once_done(&error) =>
                {
                    return self.internals().wait_until_made(change).await;
                }
                Some(ChangeResult::Rejected(error)) => return Err(error.into()),
                Some(ChangeResult::NotLeader) => {}
                None => may_be_applied = true,
            }
            let changed = watch.changed_from(&leader);
            drop(tokio::time::timeout(RETRY_PAUSE, changed).await);
        }
    }

    /// Completes when this member was removed from the cluster: it has applied the change, or another member reports
    /// it.
    pub async fn removed(&self) {
        self.shared.peers.gate().wait_for(|status| status == MemberStatus::Removed).await;
    }

    /// The members as applied here, with the removed ones. Their names and client URLs may be older.
    pub fn members(&self) -> Arc<Members> {
        self.shared.members.borrow().clone()
    }

    /// Completes when [`Raft::members`] differs from `members`. Never completes once the member stops.
    pub async fn members_changed(&self, members: &Members) {
        let mut current = self.shared.members.clone();
        if current.wait_for(|current| **current != *members).await.map(drop).is_err() {
            std::future::pending().await
        }
    }
}

impl<R: Send + 'static> RaftInternals<R> {
    /// Adds a member as a learner. Whichever member leads promotes it once it has kept up for five election timeouts.
    ///
    /// # Errors
    /// See [`ChangeError`].
    pub async fn add_auto_promoted(
        &self,
        member: Member,
        deadline: Instant,
    ) -> Result<(), ChangeError> {
        let learner = Member { is_learner: true, ..member };
        self.request_change(
            ChangeRequest::AddAutoPromoted(learner.clone()),
            Change::Add(learner),
            deadline,
        )
        .await
    }

    /// Whether this member is a learner that the leader is to promote.
    pub fn awaits_promotion(&self) -> bool {
        let marked =
            self.shared.leader.servers.with(|it| auto_promotion::marked(&it.membership_config));
        marked.contains(&self.shared.member.0)
    }

    /// Whether this member refuses that one, since its release is too old.
    pub fn is_too_old(&self, member: MemberId) -> bool {
        self.shared.peers.gate().is_too_old(member)
    }

    /// Waits until this member has applied a change, without a time limit.
    ///
    /// # Errors
    /// `Stopped`.
    pub async fn wait_until_made(&self, change: &Change) -> Result<(), ChangeError> {
        let mut members = self.shared.members.clone();
        let made = members.wait_for(|members| change.is_done(members)).await;
        made.map(drop).map_err(|_| ChangeError::Stopped)
    }

    /// Tells apart the pasts of clusters with one id: it changes with a bootstrap, a restore and a forced cluster.
    /// It is zero for data from etcd, or of the formats 1 and 2.
    pub fn history_id(&self) -> u64 {
        self.shared.peers.gate().record().history.digest()
    }

    /// The voters in this member's log. A new member is none before it has caught up.
    pub fn voters(&self) -> Vec<MemberId> {
        let metrics = &self.shared.leader.metrics;
        metrics.with(|metrics| metrics.membership_config.voter_ids().map(MemberId).collect())
    }

    /// Whether this member has lost data or has started empty, and has not caught up yet.
    pub fn is_rejoining(&self) -> bool {
        let status = self.shared.peers.gate().status();
        matches!(status, MemberStatus::Rejoining { .. } | MemberStatus::CatchingUp { .. })
    }

    /// Whether this member gets a vote when it has caught up.
    pub fn awaits_vote(&self) -> bool {
        let shared = &self.shared;
        self.is_rejoining()
            || shared.leader.servers.with(|metrics| awaits_vote(metrics, shared.member))
    }

    /// Completes when this member has its vote, or is a learner.
    pub async fn vote_given(&self) {
        self.shared.peers.gate().wait_for(MemberStatus::may_campaign).await;
        let mut servers = self.shared.leader.servers.clone();
        let given = servers
            .wait_for(|metrics| (!awaits_vote(metrics, self.shared.member)).then_some(()))
            .await;
        if given.is_err() {
            std::future::pending().await
        }
    }

    /// Whether this member has been connected to another one all the time since then.
    pub fn is_active_since(&self, member: MemberId, moment: Instant) -> bool {
        self.shared.peers.is_connected_since(member.0, moment)
    }

    /// The progress of a member. `None` if this member does not lead.
    pub fn progress(&self, member: MemberId) -> Option<Progress> {
        if self.shared.leader.current() != Leader::This {
            return None;
        }
        self.shared.leader.metrics.with(|metrics| {
            let replication = metrics.replication.as_ref()?;
            let leader = metrics.last_log_index.map_or(0, |index| index + 1);
            let matched = match member == self.shared.member {
                true => leader,
                false => Position::of(replication.get(&member.0).copied().flatten()).index,
            };
            let is_member = metrics.membership_config.get_node(&member.0).is_some();
            Some(Progress { leader, member: is_member.then_some(matched) })
        })
    }
}
