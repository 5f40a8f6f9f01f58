//! Transfers leadership to another member.

use std::time::Duration;

use etcd_membership::MemberId;
use openraft::Instant as _;
use tokio::sync::oneshot;
use tokio::time::{Instant, timeout_at};

use crate::leader::{Leader, LeaderWatch};
use crate::state_machine_adapter::OpenRaft;
use crate::tasks::Tasks;
use crate::{StateMachine, TransferError};

/// Makes `target` the leader, if it answers and has all committed entries within an election timeout.
///
/// Openraft refuses proposals from its request to the target until there is another leader, whatever becomes
/// of the target. So another member is asked to lead if the target does not within an election timeout. A task
/// does all this, also when the caller stops waiting.
pub(crate) async fn transfer_leader<M: StateMachine>(
    raft: &OpenRaft<M>,
    leader: &LeaderWatch,
    target: MemberId,
    election_timeout: Duration,
    tasks: &Tasks,
) -> Result<(), TransferError> {
    let (done, result) = oneshot::channel();
    let (raft, leader) = (raft.clone(), leader.clone());
    tasks.spawn(async move {
        // The caller may have gone.
        let _ = done.send(transfer(&raft, &leader, target, election_timeout).await);
    });
    result.await.unwrap_or(Err(TransferError::Stopped))
}

async fn transfer<M: StateMachine>(
    raft: &OpenRaft<M>,
    leader: &LeaderWatch,
    target: MemberId,
    election_timeout: Duration,
) -> Result<(), TransferError> {
    wait_until_ready(raft, leader, target, election_timeout).await?;
    let own = MemberId(leader.metrics.with(|metrics| metrics.id));
    tracing::info!(
        local_member_id = %own, current_leader_member_id = %own, transferee_member_id = %target,
        "leadership transfer starting"
    );
    let stopped = |_| TransferError::Stopped;
    raft.trigger().transfer_leader(target.0).await.map_err(stopped)?;
    let mut watch = leader.clone();
    let replaced = watch.changed_from(&Leader::This);
    match timeout_at(Instant::now() + election_timeout, replaced).await {
        Ok(replaced) => replaced.map_err(|_| TransferError::Stopped),
        Err(_) => {
            if let Some(other) = leader.successor_among(own, |id| id != target.0) {
                tracing::warn!(%target, %other, "leader transfer failed; asking another member");
                raft.trigger().transfer_leader(other.0).await.map_err(stopped)?;
            }
            Err(TransferError::TimedOut)
        }
    }
}

/// Waits until a member has acknowledged this leader since now, and has the entries committed by now.
async fn wait_until_ready<M: StateMachine>(
    raft: &OpenRaft<M>,
    leader: &LeaderWatch,
    target: MemberId,
    election_timeout: Duration,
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
    match timeout_at(start + election_timeout, ready).await {
        Ok(ready) => ready.map_err(|_| TransferError::Stopped),
        Err(_) => Err(TransferError::TimedOut),
    }
}
