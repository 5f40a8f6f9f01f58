//! Keeps a runtime's blocking threads few, and at least one.

use std::time::Duration;

/// Tokio ends a blocking thread that has been idle for ten seconds.
const KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(4);

/// The most blocking threads for the runtime that serves clients. Long reads, passwords and the history of watchers
/// each take up to one for a processor. The rest are for the backup, the files' upkeep and name lookups.
pub fn max_blocking_threads() -> usize {
    3 * std::thread::available_parallelism().map_or(1, usize::from) + 24
}

/// Keeps one blocking thread of the current runtime alive, until this is dropped. If no thread can be started, as under
/// a container's limit, tokio queues work for those that it has, but panics if it has none.
pub async fn keep_a_blocking_thread() {
    while tokio::task::spawn_blocking(|| ()).await.is_ok() {
        tokio::time::sleep(KEEP_ALIVE_INTERVAL).await;
    }
}
