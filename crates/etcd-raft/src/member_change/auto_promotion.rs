//! Promotes the learners that were added for it. The mark is in the membership, so any leader does.

use etcd_membership::{Change, MemberId};
use tokio::sync::oneshot;
use tokio::time::{sleep, timeout};

use crate::leader::watch::LeaderWatch;
use crate::member_change::encoding::ChangeResult;
use crate::member_change::reconfiguration::{MemberChanges, PendingChange, Promotion};
use crate::peers::outbound::Peers;
use crate::types::openraft_types::StoredMembership;

/// A learner must keep up with one leader for this many election timeouts.
const STABLE_TIMEOUTS: u32 = 5;

/// Runs until raft stops.
pub(crate) async fn run(leader: LeaderWatch, peers: Peers, changes: MemberChanges) {
    let (mut servers, election_timeout) = (leader.servers, peers.timing().election_timeout);
    while servers.wait_for(|it| marked(&it.membership_config).pop()).await.is_ok() {
        sleep(election_timeout / 4).await;
        let mut learners = servers.with(|it| marked(&it.membership_config)).into_iter();
        if let Some(id) = learners.find(|id| peers.leadership().has_kept_up(*id, STABLE_TIMEOUTS)) {
            // Give up if the promotion waits behind other changes, since the learner may fall
            // behind meanwhile. The next iteration checks it again.
            let _ = timeout(election_timeout, promote(&changes, MemberId(id))).await;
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
    let change = Change::Promote(member);
    if changes.send(PendingChange { change, promotion: Promotion::OnRequest, result }).await.is_ok()
        && let Ok(ChangeResult::Applied(_)) = promoted.await
    {
        tracing::info!(%member, "promoted a learner that has kept up");
    }
}
