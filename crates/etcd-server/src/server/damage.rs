//! Handles damaged data that are found while the member serves clients.

use std::time::Duration;

use etcd_apply::{Reply, Views};
use etcd_migration::DataPaths;
use etcd_raft::Raft;
use tokio::time::Instant;

use crate::Error;
use crate::blocking::blocking;
use crate::data_directory::mark_damaged;

/// How often the member checks whether a read has found damage.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// How long a leader tries to transfer its leadership before it stops.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(2);

/// Completes if this member has damaged data and the others have a quorum without it. The data are marked as
/// damaged, so the next start gets them from the other members. As long as the others have no quorum, the member
/// keeps running: all data that it can read are correct.
pub(super) async fn wait_for_damage(raft: &Raft<Reply>, views: &Views, paths: &DataPaths) -> Error {
    let mut is_logged = false;
    loop {
        tokio::time::sleep(POLL_INTERVAL).await;
        let Some(damage) = views.storage.damage() else { continue };
        if !others_have_quorum(raft) {
            if !std::mem::replace(&mut is_logged, true) {
                tracing::warn!(
                    %damage,
                    "this member has damaged data, but keeps running because the quorum needs it"
                );
            }
            continue;
        }
        if let Some(successor) = raft.successor() {
            // If this fails, the others elect a new leader.
            let _ = raft.step_down(successor, Instant::now() + TRANSFER_TIMEOUT).await;
        }
        return record(damage.into(), paths).await;
    }
}

/// Completes when raft fails. If its log has lost entries, the data are marked as damaged: no later start could
/// tell, and the member would vote without them.
pub(super) async fn wait_for_raft_failure(raft: &Raft<Reply>, paths: &DataPaths) -> Error {
    match raft.failed().await {
        damage @ etcd_raft::Error::Damaged(_) => record(damage.into(), paths).await,
        error => error.into(),
    }
}

/// Marks the data as damaged, and returns the error with which the member ends.
async fn record(damage: Error, paths: &DataPaths) -> Error {
    let (directory, text) = (paths.member(), damage.to_string());
    blocking(move || mark_damaged(&directory, &text)).await.err().unwrap_or(damage)
}

fn others_have_quorum(raft: &Raft<Reply>) -> bool {
    let (own, now) = (raft.status().member, Instant::now());
    let voters = raft.voters();
    let others = voters.iter().filter(|id| **id != own && raft.is_active_since(**id, now));
    others.count() > voters.len() / 2
}
