//! Transfers leadership away from a member whose disk hangs: its writes neither succeed nor fail.

use etcd_apply::Reply;
use etcd_raft::Raft;
use tokio::time::{Instant, sleep};

/// How long a member must have been the leader before it may transfer leadership to one that lacks entries, in
/// election timeouts. Otherwise members with slow disks would only elect each other.
const MIN_LEADER_TIMEOUTS: u32 = 5;

/// Transfers leadership when a write to the raft log has taken longer than an election timeout. Runs until it
/// is dropped.
pub async fn monitor(raft: Raft<Reply>) {
    let timeout = raft.election_timeout();
    let mut last_transfer = None;
    loop {
        // No write can be overdue before then.
        sleep(timeout.checked_sub(raft.log_write_time()).unwrap_or(timeout / 10)).await;
        let took = raft.log_write_time();
        if took < timeout {
            continue;
        }
        let Some(successor) = raft.successor_with_disk_space() else { continue };
        // A member that has synced the whole log has the faster disk.
        let is_faster = raft.progress(successor).is_some_and(|it| it.member == Some(it.leader));
        let led_since = if is_faster { last_transfer } else { raft.elected().max(last_transfer) };
        if led_since.is_some_and(|since| since.elapsed() < timeout * MIN_LEADER_TIMEOUTS) {
            continue;
        }
        tracing::warn!(
            ?took, transferee = %successor,
            "this leader's disk hangs: a write to the raft log has not returned; transferring leadership"
        );
        last_transfer = Some(Instant::now());
        // The result is unknown until the disk works again.
        let _ = raft.step_down(successor, Instant::now() + timeout * 2).await;
    }
}
