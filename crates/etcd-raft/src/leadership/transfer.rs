//! Transfers leadership to another member.

use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use etcd_membership::MemberId;
use openraft::errors::Fatal;
use openraft::raft::VoteRequest;
use openraft::{Instant as _, RaftMetrics};
use tokio::sync::oneshot;
use tokio::time::{Instant, timeout, timeout_at};

use crate::leadership::leader::{Leader, LeaderWatch};
use crate::openraft_types::{TypeConfig, Vote, vote_and_last_log_id};
use crate::state_machine::adapter::OpenRaft;
use crate::tasks::Tasks;
use crate::timing::Timing;
use crate::{StateMachine, TransferError};

/// What the leader does if the target has responded, but does not become the leader in time.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Fallback {
    Campaign,
    /// For a leader that leaves, or cannot serve. It overrides the fallback of other transfers in its term.
    TransferToAnother,
}

/// Makes `target` the leader, if it answers and has all committed entries within [`Timing::transfer_timeout`].
///
/// A task does this and the `fallback`, also when the caller stops waiting.
pub(crate) async fn transfer_leader<M: StateMachine>(
    raft: &OpenRaft<M>,
    leader: &LeaderWatch,
    target: MemberId,
    fallback: Fallback,
    timing: Timing,
    tasks: &Tasks,
) -> Result<(), TransferError> {
    if fallback == Fallback::TransferToAnother {
        leader.step_down_term.store(leader.metrics.with(|metrics| metrics.current_term), Relaxed);
    }
    let (done, result) = oneshot::channel();
    let (raft, leader) = (raft.clone(), leader.clone());
    tasks.spawn(async move {
        // The caller may have gone.
        let _ = done.send(transfer(&raft, &leader, target, fallback, timing).await);
    });
    result.await.unwrap_or(Err(TransferError::Stopped))
}

async fn transfer<M: StateMachine>(
    raft: &OpenRaft<M>,
    leader: &LeaderWatch,
    target: MemberId,
    fallback: Fallback,
    timing: Timing,
) -> Result<(), TransferError> {
    let limit = timing.transfer_timeout(leader.response_time(target));
    wait_until_ready(raft, leader, target, limit).await?;
    let own = MemberId(leader.metrics.with(|metrics| metrics.id));
    tracing::info!(
        local_member_id = %own, current_leader_member_id = %own, transferee_member_id = %target,
        "leadership transfer starting"
    );
    let term = leader.metrics.with(|metrics| metrics.current_term);
    raft.trigger().transfer_leader(target.0).await.map_err(|_| TransferError::Stopped)?;
    let mut watch = leader.clone();
    let replaced = watch.changed_from(&Leader::This);
    match timeout_at(Instant::now() + limit, replaced).await {
        Ok(replaced) => replaced.map_err(|_| TransferError::Stopped),
        Err(_) => {
            let steps_down = leader.step_down_term.load(Relaxed) == term;
            let fallback = if steps_down { Fallback::TransferToAnother } else { fallback };
            let done = match (fallback, leader.successor_among(own, |id| id != target.0)) {
                (Fallback::TransferToAnother, Some(other)) => {
                    tracing::warn!(%target, %other, "leader transfer failed; asking another member");
                    raft.trigger().transfer_leader(other.0).await
                }
                (Fallback::TransferToAnother, None) => Ok(()),
                (Fallback::Campaign, _) => campaign_again(raft, term, target).await,
            };
            done.map_err(|_| TransferError::Stopped)?;
            // A target whose disk has just become slow may win all the same.
            let next = |metrics: &RaftMetrics<TypeConfig>| {
                metrics.current_leader.filter(|_| metrics.current_term > term)
            };
            let has_won = fallback == Fallback::Campaign
                && matches!(
                    timeout(timing.max_wait(), watch.metrics.wait_for(next)).await,
                    Ok(Ok(next)) if next == target.0
                );
            has_won.then_some(()).ok_or(TransferError::TimedOut)
        }
    }
}

/// Openraft cannot abort a transfer: a leader that has begun one accepts no proposal in its term. So this member steps
/// down by giving the target its vote, and campaigns before the election timers of the followers expire.
async fn campaign_again<M: StateMachine>(
    raft: &OpenRaft<M>,
    term: u64,
    target: MemberId,
) -> Result<(), Fatal<TypeConfig>> {
    let (vote, last) = raft.with_raft_state(vote_and_last_log_id).await?;
    // The target may have campaigned already: with a slow disk, the metrics show a new term late.
    if vote.leader_id.term != term {
        return Ok(());
    }
    tracing::warn!(%target, "leadership transfer timed out; campaigning to lead again");
    let mut request = VoteRequest::new(Vote::new(term + 1, target.0), last);
    request.leadership_transfer_from = Some(vote);
    if raft.vote(request).await.is_ok_and(|response| response.vote_granted) {
        raft.trigger().elect(true).await?;
    }
    Ok(())
}

/// Waits until a member has acknowledged this leader since now, and has the entries committed by now.
async fn wait_until_ready<M: StateMachine>(
    raft: &OpenRaft<M>,
    leader: &LeaderWatch,
    target: MemberId,
    limit: Duration,
) -> Result<(), TransferError> {
    let start = Instant::now();
    raft.trigger().heartbeat().await.map_err(|_| TransferError::Stopped)?;
    let mut metrics = leader.metrics.clone();
    let committed = metrics.with(|metrics| metrics.local_committed);
    let ready = metrics.wait_for(|metrics| {
        let acked = metrics.heartbeat.as_ref()?.get(&target.0)?.as_ref()?;
        let matched = *metrics.replication.as_ref()?.get(&target.0)?;
        (acked.elapsed() < start.elapsed() && matched >= committed).then_some(())
    });
    match timeout_at(start + limit, ready).await {
        Ok(ready) => ready.map_err(|_| TransferError::Stopped),
        Err(_) => Err(TransferError::TimedOut),
    }
}
