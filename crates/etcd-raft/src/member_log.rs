//! Logs changes of the members, with etcd's messages.

use std::sync::Arc;

use etcd_membership::{ClusterId, MemberId, Members};
use tokio::sync::watch;

/// Logs the changes that this member applies, until raft stops.
pub(crate) async fn run(
    cluster: ClusterId,
    own: MemberId,
    mut members: watch::Receiver<Arc<Members>>,
) {
    let mut before = members.borrow_and_update().clone();
    while members.changed().await.is_ok() {
        let after = members.borrow_and_update().clone();
        log(cluster, own, &before, &after);
        before = after;
    }
}

fn log(cluster: ClusterId, own: MemberId, before: &Members, after: &Members) {
    for member in before.iter().filter(|member| after.get(member.id).is_none()) {
        tracing::info!(
            cluster_id = %cluster, local_member_id = %own, removed_remote_peer_id = %member.id,
            removed_remote_peer_urls = ?member.peer_urls,
            removed_remote_peer_is_learner = member.is_learner, "removed member"
        );
    }
    for member in after.iter() {
        let Some(known) = before.get(member.id) else {
            tracing::info!(
                cluster_id = %cluster, local_member_id = %own, added_peer_id = %member.id,
                added_peer_peer_urls = ?member.peer_urls,
                added_peer_is_learner = member.is_learner, "added member"
            );
            continue;
        };
        if known.is_learner && !member.is_learner {
            tracing::info!(
                cluster_id = %cluster, local_member_id = %own, promoted_member_id = %member.id,
                "promote member"
            );
        }
        if known.peer_urls != member.peer_urls {
            tracing::info!(
                cluster_id = %cluster, local_member_id = %own, updated_remote_peer_id = %member.id,
                updated_remote_peer_urls = ?member.peer_urls,
                updated_remote_peer_is_learner = member.is_learner, "updated member"
            );
        }
    }
}
