//! Flushes the state a few seconds after a change, so that the raft log is not its only copy.

use std::time::Duration;

use etcd_bootstrap::blocking;
use etcd_storage::Storage;
use tokio::time::{Instant, sleep};

const INTERVAL: Duration = Duration::from_secs(5);
/// The pause after a flush is at least this many times as long as the flush took. Each flush blocks
/// commits for one sync, so flushes must be rare on a slow disk.
const TIME_SHARE: u32 = 50;

/// Runs until it is dropped. An idle member writes nothing.
pub async fn run(storage: Storage) {
    let mut pause = INTERVAL;
    loop {
        sleep(pause).await;
        pause = INTERVAL;
        if !storage.internals().has_unflushed_changes() {
            continue;
        }
        let (storage, start) = (storage.clone(), Instant::now());
        // Without room the log keeps the changes. After any other error the next commit fails too.
        let flush = move || storage.internals().check_space_to_flush().map(|()| storage.flush());
        if let Ok(Err(error)) = blocking(flush).await {
            tracing::error!(%error, "failed to flush the state");
        }
        pause = pause.max(start.elapsed() * TIME_SHARE);
    }
}
