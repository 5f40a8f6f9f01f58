//! Transfers leadership away from a member whose disk hangs: its writes neither succeed nor fail.
//!
//! A quorum commits without the leader's sync, so a slow log alone harms nobody, while an election would. The leader
//! hands over only if it holds the cluster up, and the other members have shown that their disks are faster.

use etcd_apply::Reply;
use etcd_membership::MemberId;
use etcd_raft::Raft;
use tokio::time::{Instant, sleep};

/// After so many election timeouts of one write the leader hands over even while it applies entries, since it keeps
/// all unsynced ones in memory.
const MAX_WRITE_TIMEOUTS: u32 = 8;
/// The election timeouts between two transfers.
const PAUSE_TIMEOUTS: u32 = 5;
/// The samples in an election timeout while a write is slow.
const SAMPLES_PER_TIMEOUT: u32 = 10;

/// Transfers leadership when a write to the raft log has taken longer than an election timeout, a quorum of other
/// members has synced the log meanwhile, and this member does not apply it. Runs until it is dropped.
pub async fn monitor(raft: Raft<Reply>) {
    let (timeout, own) = (raft.election_timeout(), raft.status().member);
    let interval = timeout / SAMPLES_PER_TIMEOUT;
    // The end of the log when the current write was first found slow.
    let mut first_end = None;
    loop {
        // No write can be overdue before the sample after this one.
        let until_slow = (timeout - interval).saturating_sub(raft.log_write_time());
        if !until_slow.is_zero() {
            first_end = None;
            sleep(until_slow).await;
            continue;
        }
        let end = raft.progress(own).map(|progress| progress.leader);
        first_end = first_end.or(end);
        let (was_synced, applied) = (is_synced_by_others(&raft, own, end), raft.status().applied);
        sleep(interval).await;
        let took = raft.log_write_time();
        let is_stuck = was_synced && raft.status().applied == applied && end > Some(applied.index);
        // Under steady writes the others never reach the current end.
        let hangs =
            took >= timeout * MAX_WRITE_TIMEOUTS && is_synced_by_others(&raft, own, first_end);
        if !(is_stuck && took >= timeout || hangs) {
            continue;
        }
        let Some(successor) = raft.successor_with_disk_space() else { continue };
        tracing::warn!(
            ?took, transferee = %successor,
            "this leader's disk hangs: a write to the raft log has not returned; transferring leadership"
        );
        // The result is unknown until the disk works again.
        let _ = raft.step_down(successor, Instant::now() + timeout * 2).await;
        sleep(timeout * PAUSE_TIMEOUTS).await;
    }
}

/// Whether a quorum without this member has synced the log up to `end`. `false` unless this member leads.
fn is_synced_by_others(raft: &Raft<Reply>, own: MemberId, end: Option<u64>) -> bool {
    let voters = raft.voters();
    let has_synced =
        |id: &&MemberId| **id != own && raft.progress(**id).is_some_and(|it| it.member >= end);
    end.is_some() && voters.iter().filter(has_synced).count() > voters.len() / 2
}
