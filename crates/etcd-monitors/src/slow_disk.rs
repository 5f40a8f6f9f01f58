//! Logs slow writes to the raft log, also those that never return.

use std::time::Duration;

use etcd_apply::Reply;
use etcd_logging::REMINDER_INTERVAL;
use etcd_raft::RaftInternals;
use futures_util::future::BoxFuture;
use tokio::time::{Instant, sleep};

/// A write that takes longer, with its sync, is slow (etcd: 1 s).
const SLOW_WRITE: Duration = Duration::from_secs(1);
const SAMPLE_INTERVAL: Duration = Duration::from_millis(250);
/// The disk has recovered when no write was slow for this long.
const RECOVERY: Duration = Duration::from_secs(5);

/// Runs until it is dropped.
pub fn monitor(raft: RaftInternals<Reply>) -> BoxFuture<'static, ()> {
    Box::pin(async move {
        let mut logged_at: Option<Instant> = None;
        let (mut slow_at, mut longest) = (Instant::now(), Duration::ZERO);
        loop {
            // No write can be slow before then.
            sleep(SLOW_WRITE.checked_sub(raft.log_write_time()).unwrap_or(SAMPLE_INTERVAL)).await;
            let took = raft.log_write_time();
            if took > SLOW_WRITE {
                (slow_at, longest) = (Instant::now(), longest.max(took));
                if logged_at.is_none_or(|at| at.elapsed() >= REMINDER_INTERVAL) {
                    tracing::warn!(?took, expected_duration = ?SLOW_WRITE, "slow fdatasync");
                    logged_at = Some(slow_at);
                }
            } else if slow_at.elapsed() >= RECOVERY && logged_at.take().is_some() {
                tracing::info!(?longest, "writes to the raft log are no longer slow");
                longest = Duration::ZERO;
            }
        }
    })
}
