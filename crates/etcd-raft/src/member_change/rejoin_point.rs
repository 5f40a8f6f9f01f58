//! The leader's part of a rejoin. It waits for no change of the members, since that change may need the member that rejoins.

use etcd_membership::{Error, MemberId};

use crate::Position;
use crate::leader::watch::{Leader, LeaderWatch};
use crate::member_change::encoding::ChangeResult;
use crate::member_change::reconfiguration::Context;
use crate::types::openraft_types::StoredMembership;

/// Commits an entry that a member which has lost data cannot have acknowledged. Then none of its forgotten votes
/// can elect a leader. `None` if the result is unknown.
pub(super) async fn commit_without(
    id: MemberId,
    context: &Context,
    mut leader: LeaderWatch,
) -> Option<ChangeResult> {
    let current = leader.metrics.with(|metrics| metrics.membership_config.clone());
    if leader.current() != Leader::This {
        return Some(ChangeResult::NotLeader);
    }
    if let Some(error) = refusal(id, context, &current) {
        return Some(ChangeResult::Rejected(error));
    }
    let connected = current.voter_ids().filter(|voter| context.is_connected(*voter));
    if connected.count() <= current.voter_ids().count() / 2 {
        return None;
    }
    let written = tokio::select! {
        written = context.raft.write_blank() => written.ok()?,
        _ = leader.changed_from(&Leader::This) => return None,
    };
    Some(ChangeResult::Applied(Position::of(Some(written.log_id)).index))
}

/// The error if a member may not rejoin.
fn refusal(id: MemberId, context: &Context, current: &StoredMembership) -> Option<Error> {
    if context.members.borrow().is_removed(id) {
        Some(Error::IdRemoved)
    } else if current.get_node(&id.0).is_none() {
        Some(Error::IdNotFound)
    } else if context.is_connected(id.0) {
        Some(Error::IdExists)
    } else if current.voter_ids().all(|voter| voter == id.0) {
        Some(Error::LastVoter)
    } else {
        None
    }
}
