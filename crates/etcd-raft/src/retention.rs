//! Purges the log behind the state.

mod absent_followers;
mod lagging_followers;

use std::time::Duration;

use crate::log::store::LogStore;
use crate::openraft_metrics::OpenRaftMetrics;
use crate::peers::outbound::Peers;
use crate::retention::absent_followers::AbsentFollowers;
use crate::retention::lagging_followers::LaggingFollowers;
use crate::state_machine::adapter::OpenRaft;

/// Every member keeps `catch_up_entries` entries for slow followers, but at most this size, since its next start reads
/// them. Only a leader keeps more, and only for a follower that lacks them.
const CATCH_UP_BYTES: u64 = 64 << 20;
/// While members differ, each keeps this much, if its disk has room. An absent member then catches up without a
/// snapshot, so it keeps its own state and can be compared.
const DISPUTE_BYTES: u64 = 1 << 30;
/// A long log is purged this often without a new snapshot: the disk may have filled, or the follower may be back or removed.
const REVIEW_INTERVAL: Duration = Duration::from_secs(5);

/// Purges entries that are in the last snapshot, and that no slow member needs, now or after the snapshot that it is
/// receiving.
pub(crate) async fn purge_log(raft: OpenRaft, log: LogStore, peers: Peers, catch_up_entries: u64) {
    let mut snapshots = raft.watch_snapshot_progress();
    let metrics = OpenRaftMetrics::of(&raft);
    let mut followers = LaggingFollowers::new(peers.timing().disk_timeout());
    let mut absent = AbsentFollowers::default();
    let mut last = None;
    loop {
        tokio::select! {
            newer = snapshots.wait_until(|snapshot| *snapshot > last) => {
                let Ok(Some(snapshot)) = newer else { return };
                last = Some(snapshot);
                log.snapshot_taken();
            }
            () = log.snapshot_due() => {
                if raft.trigger().snapshot().await.is_err() {
                    return;
                }
                continue;
            }
            () = tokio::time::sleep(REVIEW_INTERVAL), if log.disk_bytes() > 2 * CATCH_UP_BYTES => {}
        }
        let Some(snapshot) = last else { continue };
        let by_count = snapshot.index.saturating_sub(catch_up_entries);
        let by_bytes = log.first_to_keep(CATCH_UP_BYTES, 0).min(snapshot.index + 1);
        let first_kept = metrics.with(|metrics| {
            log.retention_pins().first_kept(by_count.max(by_bytes), |member, took| {
                if peers.disconnected_for(member) > took {
                    return None;
                }
                let matched = metrics.replication.as_ref()?.get(&member)?;
                Some(matched.map_or(0, |log_id| log_id.index))
            })
        });
        let affordable = first_affordable(&log, by_count, catch_up_entries);
        // A position counts from 1, and so has the index of the next entry.
        let first = log.purged().index;
        let missed = absent.first_needed(lacking(&metrics, first_kept), first, affordable);
        let disputed = peers.gate().has_difference().then(|| log.first_to_keep(DISPUTE_BYTES, 0));
        let first_kept = [missed, disputed].into_iter().flatten().fold(first_kept, u64::min);
        let Some(upto) = first_kept.checked_sub(1) else { continue };
        if raft.trigger().purge_log(upto).await.is_err() {
            return;
        }
        for member in followers.overdue(lacking(&metrics, upto), log.retention_pins()) {
            peers.abort_appends(member);
        }
    }
}

/// The oldest entry that a leader keeps for a follower that lacks it. Like etcd it keeps the last
/// `commands` commands, but none before the entry `by_count`. With a large state it keeps entries
/// of up to half the state's size, since they are cheaper to send than a snapshot.
fn first_affordable(log: &LogStore, by_count: u64, commands: u64) -> u64 {
    let first = log.first_to_keep(CATCH_UP_BYTES, commands).max(by_count);
    match log.retention_pins().state_bytes() / 2 {
        half if half > CATCH_UP_BYTES => first.min(log.first_to_keep(half, 0)),
        _ => first,
    }
}

/// The members that lack the entry at `index`, with their last indexes. Empty unless this member leads.
fn lacking(metrics: &OpenRaftMetrics, index: u64) -> Vec<(u64, Option<u64>)> {
    metrics.with(|metrics| {
        let members = metrics.replication.iter().flatten();
        let matched = members.map(|(member, last)| (*member, last.map(|last| last.index)));
        matched.filter(|(_, matched)| *matched < Some(index)).collect()
    })
}
