//! Sizes the memory budget and the caches, and keeps the budget in step with the resident memory.

mod system;

use std::time::Duration;

use etcd_apply::Views;
use etcd_budget::Options;
use etcd_config::Limits;
use etcd_storage::StorageOptions;

use self::system::CgroupLimit;

const INTERVAL: Duration = Duration::from_secs(1);
/// The interval while clients hold memory, or little is left.
const BUSY_INTERVAL: Duration = Duration::from_millis(50);
/// The memory of a member without data. It is a floor for the baseline, which would be measured too
/// low while pools count bytes that are not allocated yet.
const FIXED_BYTES: usize = 40 << 20;
/// The memory of a key in the index.
const KEY_BYTES: usize = 100;

/// The budget for these limits. Without `--memory-limit` it is 90 % of what the process may use.
pub fn budget_options(limits: &Limits) -> Options {
    let given = |limit: u64| (limit > 0).then(|| usize::try_from(limit).unwrap_or(usize::MAX));
    // The rest is for the kernel: a cgroup also counts sockets and cached files.
    let detected = || system::allowed_bytes().map(|bytes| bytes / 10 * 9);
    let memory_bytes = given(limits.memory_limit)
        .or_else(detected)
        .unwrap_or(usize::MAX)
        .min(Options::UNLIMITED.memory_bytes);
    tracing::info!(memory_limit_bytes = memory_bytes, "set the memory limit");
    Options {
        memory_bytes,
        max_connections: given(limits.max_client_connections).unwrap_or(usize::MAX),
        max_watchers: given(limits.max_watchers).unwrap_or(usize::MAX),
        stall_timeout: limits.stalled_client_timeout,
    }
}

/// Below a limit of 1 GiB the caches shrink with it.
pub fn storage_options(budget: &Options) -> StorageOptions {
    let (default, share) = (StorageOptions::default(), budget.memory_bytes / 32);
    StorageOptions {
        block_cache_bytes: default.block_cache_bytes.min(share),
        write_buffer_bytes: default.write_buffer_bytes.min(share as u64),
        ..default
    }
}

/// Tells the budget the resident memory and socket buffers that no pool counts. Runs until it is dropped.
pub async fn monitor(views: Views) {
    let (budget, mut has_warned) = (views.budget(), false);
    let limit = budget.options().memory_bytes;
    let cgroup = CgroupLimit::find().filter(|cgroup| cgroup.excess_socket_bytes(limit).is_some());
    loop {
        let resident = system::resident_bytes().unwrap_or(0);
        let sockets = cgroup.as_ref().and_then(|cgroup| cgroup.excess_socket_bytes(limit));
        let used = resident + sockets.unwrap_or(0);
        if used > limit / 4 * 3 {
            views.storage.internals().clear_cache();
        }
        let counted = budget.total_used();
        budget.update(expected_bytes(&views).max(used.saturating_sub(counted)));
        if resident > limit && !has_warned {
            tracing::warn!(resident, limit, counted, "resident memory exceeds the memory limit");
        }
        has_warned = resident > limit || has_warned && resident > limit / 4 * 3;
        let is_busy = counted > limit / 64 || used > limit / 4 * 3;
        tokio::time::sleep(if is_busy { BUSY_INTERVAL } else { INTERVAL }).await;
    }
}

/// Like [`monitor`], for a member whose process has other work. Its memory can then only be estimated.
pub async fn estimate(views: Views) {
    loop {
        views.budget().update(expected_bytes(&views));
        let is_busy = views.budget().total_used() > views.budget().options().memory_bytes / 64;
        tokio::time::sleep(if is_busy { BUSY_INTERVAL } else { INTERVAL }).await;
    }
}

fn expected_bytes(views: &Views) -> usize {
    FIXED_BYTES + KEY_BYTES * views.mvcc.indexed_keys()
}
