//! Logs changes of the members, with etcd's messages.

use std::sync::Arc;

use etcd_membership::{ClusterId, Member, MemberId, Members};
use tokio::sync::watch;

/// Logs the changes that this member applies, until raft stops.
pub(crate) async fn run(
    cluster: ClusterId,
    own: MemberId,
    mut members: watch::Receiver<Arc<Members>>,
) {
    let mut before = members.borrow_and_update().clone();
    for member in before.iter() {
        tracing::info!(
            cluster_id = %cluster, local_member_id = %own, recovered_remote_peer_id = %member.id,
            recovered_remote_peer_urls = ?member.peer_urls,
            recovered_remote_peer_is_learner = member.is_learner, "recovered/added member from store"
        );
        log_new_peer(own, member);
    }
    log_configuration(own, &before);
    while members.changed().await.is_ok() {
        let after = members.borrow_and_update().clone();
        log(cluster, own, &before, &after);
        let role = |member: &Member| (member.id, member.is_learner);
        if !before.iter().map(role).eq(after.iter().map(role)) {
            log_configuration(own, &after);
        }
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
        if member.id != own {
            tracing::info!(
                local_member_id = %own, removed_remote_peer_id = %member.id, "removed remote peer"
            );
        }
    }
    for member in after.iter() {
        let Some(known) = before.get(member.id) else {
            tracing::info!(
                cluster_id = %cluster, local_member_id = %own, added_peer_id = %member.id,
                added_peer_peer_urls = ?member.peer_urls,
                added_peer_is_learner = member.is_learner, "added member"
            );
            log_new_peer(own, member);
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

fn log_new_peer(own: MemberId, member: &Member) {
    if member.id != own {
        tracing::info!(
            local_member_id = %own, remote_peer_id = %member.id,
            remote_peer_urls = ?member.peer_urls, "added remote peer"
        );
    }
}

/// etcd's raft writes these ids in decimal.
fn log_configuration(own: MemberId, members: &Members) {
    let [voters, learners] = [false, true].map(|is_learner| {
        let members = members.iter().filter(|member| member.is_learner == is_learner);
        members.map(|member| member.id.0.to_string()).collect::<Vec<_>>().join(" ")
    });
    let learners = if learners.is_empty() { learners } else { format!(" learners=({learners})") };
    tracing::info!(logger = "raft", "{own} switched to configuration voters=({voters}){learners}");
}
