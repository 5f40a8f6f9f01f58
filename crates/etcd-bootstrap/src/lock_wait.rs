//! Waits for another process to release the data, as when a new container starts before the old one has ended.

use std::time::Duration;

use etcd_config::Member;
use etcd_migration::DataPaths;
use tokio::time::{Instant, sleep};

use crate::Error;
use crate::blocking::blocking;

const POLL_INTERVAL: Duration = Duration::from_millis(100);
const LOG_INTERVAL: Duration = Duration::from_secs(10);

/// Calls `load` once no other process has locked the data of `member`, and again if one has taken the lock
/// first. As in etcd, the wait has no limit.
///
/// # Errors
/// Those of `load` that no other process has caused.
pub async fn load_when_unlocked<T, F>(member: &Member, load: impl Fn() -> F) -> Result<T, Error>
where
    F: Future<Output = Result<T, Error>>,
{
    let paths = DataPaths { data_dir: member.data_dir.clone(), wal_dir: member.wal_dir.clone() };
    let mut next_line_at = Instant::now();
    loop {
        if !is_locked(&paths).await {
            match load().await {
                Ok(loaded) => return Ok(loaded),
                Err(Error::Storage(etcd_storage::Error::InUse { .. })) => {}
                Err(error) => {
                    if !is_locked(&paths).await {
                        return Err(error);
                    }
                }
            }
        }
        if Instant::now() >= next_line_at {
            next_line_at = Instant::now() + LOG_INTERVAL;
            tracing::warn!(
                data_dir = %paths.data_dir.display(),
                wal_dir = paths.wal_dir.as_ref().map(|path| path.display().to_string()),
                "the data are locked by another process; waiting for it to end"
            );
        }
        sleep(POLL_INTERVAL).await;
    }
}

async fn is_locked(paths: &DataPaths) -> bool {
    let paths = paths.clone();
    blocking(move || etcd_migration::is_locked(&paths)).await
}
