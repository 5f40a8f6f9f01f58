//! Promotes the learners that were added for it. The mark is in the membership, so any leader does.

use std::time::Duration;

use etcd_membership::{Change, MemberId};
use tokio::sync::oneshot;
use tokio::time::timeout;

use crate::leadership::keeping_up::KeepingUp;
use crate::leadership::leader::LeaderWatch;
use crate::member_change::encoding::{ChangeRequest, ChangeResult};
use crate::member_change::reconfiguration::{MemberChanges, PendingChange};
use crate::openraft_types::StoredMembership;
use crate::outbound::Peers;

/// So many election timeouts a learner must have kept up with one leader.
const STABLE_TIMEOUTS: u32 = 5;

/// Runs until raft stops.
pub(crate) async fn run(
    leader: LeaderWatch,
    peers: Peers,
    changes: MemberChanges,
    election_timeout: Duration,
) {
    let mut servers = leader.servers.clone();
    while servers.wait_for(|it| marked(&it.membership_config).pop()).await.is_ok() {
        let mut members = KeepingUp::new(leader.clone(), peers.clone(), election_timeout);
        while let learners @ [_, ..] = &servers.with(|it| marked(&it.membership_config))[..] {
            members.sample().await;
            if let Some(id) = learners.iter().find(|id| members.has_kept_up(**id, STABLE_TIMEOUTS))
            {
                // The sample must not get old behind other changes. The next one decides again.
                let _ = timeout(election_timeout, promote(&changes, MemberId(*id))).await;
            }
        }
    }
}

/// The learners that wait for their promotion.
pub(crate) fn marked(membership: &StoredMembership) -> Vec<u64> {
    let marked = membership.nodes().filter(|(_, node)| node.is_learner && node.auto_promote);
    marked
        .map(|(id, _)| *id)
        .filter(|id| membership.voter_ids().all(|voter| voter != *id))
        .collect()
}

async fn promote(changes: &MemberChanges, member: MemberId) {
    let (result, promoted) = oneshot::channel();
    let request = ChangeRequest::Change(Change::Promote(member));
    if changes.send(PendingChange { request, result }).await.is_ok()
        && let Ok(ChangeResult::Applied(_)) = promoted.await
    {
        tracing::info!(%member, "promoted a learner that has kept up");
    }
}
