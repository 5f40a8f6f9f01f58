//! Transfers leadership to a healthy voter of a higher priority. Elections know no priorities.

use std::collections::BTreeMap;
use std::time::Duration;

use etcd_membership::MemberId;
use tokio::time::{Instant, sleep};

use crate::StateMachine;
use crate::leadership::keeping_up::KeepingUp;
use crate::leadership::leader::LeaderWatch;
use crate::leadership::transfer::{Fallback, transfer_leader};
use crate::outbound::Peers;
use crate::state_machine::adapter::OpenRaft;
use crate::tasks::Tasks;
use crate::timing::Timing;

/// So many election timeouts a member must have kept up, by the number of its short tenures in a row.
const STABLE_TIMEOUTS: [u32; 5] = [10, 40, 160, 640, 2560];
/// A tenure of fewer election timeouts is short.
const LONG_TENURE: u32 = 3600;

/// Runs until raft stops.
pub(crate) async fn run<M: StateMachine>(
    raft: OpenRaft<M>,
    peers: Peers,
    leader: LeaderWatch,
    timing: Timing,
    tasks: Tasks,
) {
    let election_timeout = timing.election_timeout;
    let mut members = KeepingUp::new(leader.clone(), peers.clone(), election_timeout);
    let mut tenures = Tenures::new(election_timeout * LONG_TENURE);
    loop {
        members.sample().await;
        let Some(current) = leader.id() else { continue };
        let voters: Vec<_> = leader.servers.with(|it| it.membership_config.voter_ids().collect());
        tenures.observe(current);
        tenures.short.retain(|id, _| voters.contains(id));
        let (priorities, own) = (peers.priorities(), peers.priorities().own());
        let better = voters.into_iter().filter(|id| *id != current && priorities.of(*id) > own);
        let ready = better.filter(|id| members.has_kept_up(*id, tenures.stable_timeouts(*id, own)));
        // A leader of priority 0 cannot wait for the back-off, but prefers a member that has passed it.
        let rank = |id: &u64| (tenures.is_trusted(*id, &members), priorities.of(*id));
        let Some(target) = ready.max_by_key(rank).map(MemberId) else { continue };
        tracing::info!(
            transferee = %target, priority = priorities.of(target.0), own_priority = own,
            "transferring leadership to a member of a higher priority"
        );
        // A transfer that fails counts as a short tenure.
        tenures.observe(target.0);
        let transfer = transfer_leader(&raft, &leader, target, Fallback::Campaign, timing, &tasks);
        if transfer.await.is_err() {
            // It may have stopped writes for an election timeout.
            sleep(election_timeout * STABLE_TIMEOUTS[0]).await;
        }
    }
}

/// Who has led, as this member has seen it since its start. A member that crashes forgets, so the others count.
struct Tenures {
    long: Duration,
    current: Option<(u64, Instant)>,
    previous: Option<u64>,
    /// The number of short tenures in a row of each voter that has any.
    short: BTreeMap<u64, usize>,
}

impl Tenures {
    fn new(long: Duration) -> Tenures {
        Tenures { long, current: None, previous: None, short: BTreeMap::new() }
    }

    fn observe(&mut self, leader: u64) {
        if let Some((previous, since)) = self.current.take_if(|(id, _)| *id != leader) {
            self.previous = Some(previous);
            let short = self.short.remove(&previous).unwrap_or(0);
            if since.elapsed() < self.long {
                self.short.insert(previous, (short + 1).min(STABLE_TIMEOUTS.len() - 1));
            }
        }
        self.current.get_or_insert((leader, Instant::now()));
    }

    /// How long a member must have kept up with a leader of priority `own`.
    fn stable_timeouts(&self, member: u64, own: u32) -> u32 {
        match own {
            // The previous leader may have stepped down because it stops, or cannot serve.
            0 if self.previous == Some(member) => STABLE_TIMEOUTS[0],
            0 => 0,
            _ => STABLE_TIMEOUTS[self.short.get(&member).copied().unwrap_or(0)],
        }
    }

    fn is_trusted(&self, member: u64, members: &KeepingUp) -> bool {
        self.short
            .get(&member)
            .is_none_or(|short| members.has_kept_up(member, STABLE_TIMEOUTS[*short]))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn the_wait_grows_with_each_short_tenure_until_a_long_one() {
        let mut tenures = Tenures::new(Duration::from_secs(60));
        for (seconds, timeouts) in [(1, 40), (59, 160), (1, 640), (1, 2560), (1, 2560), (60, 10)] {
            tenures.observe(7);
            tokio::time::advance(Duration::from_secs(seconds)).await;
            tenures.observe(7);
            tenures.observe(8);
            assert_eq!(tenures.stable_timeouts(7, 1), timeouts);
            assert_eq!([7, 9].map(|id| tenures.stable_timeouts(id, 0)), [10, 0]);
        }
    }
}
