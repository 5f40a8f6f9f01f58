//! Purges the log behind the state.

mod absent_followers;
mod lagging_followers;

use std::time::Duration;

use crate::StateMachine;
use crate::log::store::LogStore;
use crate::openraft_metrics::OpenRaftMetrics;
use crate::outbound::Peers;
use crate::retention::absent_followers::AbsentFollowers;
use crate::retention::lagging_followers::LaggingFollowers;
use crate::state_machine::adapter::OpenRaft;

/// The log keeps `catch_up_entries` entries for slow followers. An entry has many commands, so if these entries exceed
/// this size, the log keeps only this size, or `catch_up_entries` commands if those take more. Only if the state is over
/// twice this size does a leader keep further entries for a follower that lacks them.
const CATCH_UP_BYTES: u64 = 64 << 20;
/// A long log is purged this often without a new snapshot: the disk may have filled, or the follower may be back or removed.
const REVIEW_INTERVAL: Duration = Duration::from_secs(5);
/// The least time between two snapshots that are due by size.
const SNAPSHOT_INTERVAL: Duration = Duration::from_millis(100);

/// Purges entries that are in the last snapshot, and that no slow member needs, now or after the snapshot that it is
/// receiving.
pub(crate) async fn purge_log<M: StateMachine>(
    raft: OpenRaft<M>,
    log: LogStore,
    peers: Peers,
    catch_up_entries: u64,
) {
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
                tokio::time::sleep(SNAPSHOT_INTERVAL).await;
                continue;
            }
            () = tokio::time::sleep(REVIEW_INTERVAL), if log.disk_bytes() > 2 * CATCH_UP_BYTES => {}
        }
        let Some(snapshot) = last else { continue };
        let by_count = snapshot.index.saturating_sub(catch_up_entries);
        let by_bytes = log.first_to_keep(CATCH_UP_BYTES, catch_up_entries).min(snapshot.index + 1);
        let first_kept = metrics.with(|metrics| {
            log.retention_pins().first_kept(by_count.max(by_bytes), |member, took| {
                if peers.disconnected_for(member) > took {
                    return None;
                }
                let matched = metrics.replication.as_ref()?.get(&member)?;
                Some(matched.map_or(0, |log_id| log_id.index))
            })
        });
        let missed = first_missed(&log, &mut absent, lacking(&metrics, first_kept));
        let Some(upto) = missed.unwrap_or(first_kept).min(first_kept).checked_sub(1) else {
            continue;
        };
        if raft.trigger().purge_log(upto).await.is_err() {
            return;
        }
        for member in followers.overdue(lacking(&metrics, upto), log.retention_pins()) {
            peers.abort_appends(member);
        }
    }
}

/// The oldest entry that one of these followers needs, if the entries from there on are cheaper than a snapshot. The
/// snapshot of a small state is always cheap.
fn first_missed(
    log: &LogStore,
    absent: &mut AbsentFollowers,
    followers: Vec<(u64, Option<u64>)>,
) -> Option<u64> {
    let bytes =
        Some(log.retention_pins().state_bytes() / 2).filter(|half| *half > CATCH_UP_BYTES)?;
    // A position counts from 1, and so has the index of the next entry.
    absent.first_needed(followers, log.purged().index, log.first_to_keep(bytes, 0))
}

/// The members that lack the entry at `index`, with their last indexes. Empty unless this member leads.
fn lacking(metrics: &OpenRaftMetrics, index: u64) -> Vec<(u64, Option<u64>)> {
    metrics.with(|metrics| {
        let members = metrics.replication.iter().flatten();
        let matched = members.map(|(member, last)| (*member, last.map(|last| last.index)));
        matched.filter(|(_, matched)| *matched < Some(index)).collect()
    })
}
