//! Handles damaged data that are found while the member serves clients.

use std::time::Duration;

use etcd_apply::{Reply, Views};
use etcd_bootstrap::{Error, blocking, mark_damaged};
use etcd_migration::DataPaths;
use etcd_raft::RaftInternals;
use futures_util::future::BoxFuture;
use tokio::time::Instant;

/// How often the member checks whether a read has found damage.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// How often lost rows are read again and logged.
const RECHECK_INTERVAL: Duration = Duration::from_secs(60);
/// How long a leader tries to transfer its leadership before it stops.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(2);

/// Completes if this member has damaged data and the others have a quorum without it. The data are marked as
/// damaged, so the next start gets them from the other members. As long as the others have no quorum, the member
/// keeps running: all data that it can read are correct.
pub fn wait_for_damage<'a>(
    raft: &'a RaftInternals<Reply>,
    views: &'a Views,
    paths: &'a DataPaths,
) -> BoxFuture<'a, Error> {
    Box::pin(async move {
        let mut recheck_at = Instant::now();
        loop {
            tokio::time::sleep(POLL_INTERVAL).await;
            views.storage.internals().set_only_copy(is_alone(views));
            if views.storage.damage().is_none() {
                continue;
            }
            let can_recover = others_have_quorum(raft);
            if !can_recover && Instant::now() < recheck_at {
                continue;
            }
            let storage = views.storage.clone();
            blocking(move || storage.internals().recheck_damage()).await;
            let Some(damage) = views.mvcc.damage() else { continue };
            if !can_recover {
                recheck_at = Instant::now() + RECHECK_INTERVAL;
                tracing::warn!(%damage, "this member has damaged data, but keeps running because the quorum needs it");
                continue;
            }
            if let Some(successor) = raft.successor() {
                // If this fails, the others elect a new leader.
                let _ = raft.step_down(successor, Instant::now() + TRANSFER_TIMEOUT).await;
            }
            return record(etcd_apply::Error::from(damage).into(), paths).await;
        }
    })
}

/// Handles a failure of raft. If its log has lost entries, or an entry needs a lost value, the data are marked as
/// damaged: no later start could tell before it votes. A lone member has nobody to recover from.
pub async fn record_raft_failure(
    error: etcd_raft::Error,
    views: &Views,
    paths: &DataPaths,
) -> Error {
    // Raft passes on only the text of an error of the state machine.
    let is_lost_value = matches!(views.storage.damage(), Some(etcd_storage::Error::Damaged { path, .. }) if error.to_string().contains(&path));
    match error {
        etcd_raft::Error::Damaged(_) => record(error.into(), paths).await,
        _ if is_lost_value && !is_alone(views) => record(error.into(), paths).await,
        _ => error.into(),
    }
}

/// Like [`record_raft_failure`], for the result of starting raft. A start applies entries, so it
/// can find damage too.
pub async fn check_start<T>(
    started: Result<T, etcd_raft::Error>,
    views: &Views,
    paths: &DataPaths,
) -> Result<T, Error> {
    match started {
        Err(error) if views.storage.damage().is_some() => {
            Err(record_raft_failure(error, views, paths).await)
        }
        started => Ok(started?),
    }
}

fn is_alone(views: &Views) -> bool {
    views.cluster().members.len() == 1
}

/// Marks the data as damaged, and returns the error with which the member ends.
async fn record(damage: Error, paths: &DataPaths) -> Error {
    let (directory, text) = (paths.member(), damage.to_string());
    blocking(move || mark_damaged(&directory, &text)).await.err().unwrap_or(damage)
}

fn others_have_quorum(raft: &RaftInternals<Reply>) -> bool {
    let (own, now) = (raft.status().member, Instant::now());
    let voters = raft.voters();
    let others = voters.iter().filter(|id| **id != own && raft.is_active_since(**id, now));
    others.count() > voters.len() / 2
}
