//! Passes to the gate what a member learns from its own consensus.

use openraft::ServerState;

use crate::member_change::reconfiguration::Context;
use crate::recovery::member_status::MemberStatus;
use crate::runtime::tasks::Tasks;

pub(crate) fn start(context: &Context, tasks: &Tasks) {
    if context.peers.gate().status() == MemberStatus::Joining {
        tasks.spawn(draw_history_id(context.clone()));
    }
    tasks.spawn(record_own_removal(context.clone()));
}

async fn record_own_removal(context: Context) {
    let Context { member, peers, mut members, .. } = context;
    if members.wait_for(|members| members.is_removed(member)).await.map(drop).is_ok() {
        peers.gate().record_removal();
    }
}

/// Draws the id of a new history if this member commits its first entry. At most one member does: it has followed no
/// leader, so that entry is its own.
async fn draw_history_id(mut context: Context) {
    let (gate, mut servers) = (context.peers.gate(), context.servers.clone());
    let first_leader = servers.wait_for(|metrics| {
        let leads = metrics.state == ServerState::Leader;
        metrics.vote.committed.then_some((leads, metrics.vote.leader_id.term))
    });
    let Ok((true, term)) = first_leader.await else { return };
    gate.lead();
    let applied = context.applied.wait_for(|applied| applied.term >= term).await.map(|it| it.term);
    if applied.is_ok_and(|applied| applied == term) {
        gate.update(|own| own.history.id = rand::random_range(1..=u64::MAX));
    }
}
