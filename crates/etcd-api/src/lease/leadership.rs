//! Leadership of the lessor: whether the clocks of leases run on this member, and whether a quorum
//! confirms that it leads.
//!
//! A leader that was partitioned or paused may have been replaced without knowing it. The new
//! leader restarts the time to live of all leases at its election, and grants new ones. So a leader
//! responds to a lease request only after a quorum has confirmed its leadership, in a round that
//! began after the lease was read. A client counts the time to live from its own request, which is
//! earlier than the election of any later leader.
//!
//! A new leader also adds an election timeout to each lease. So for a renewal the round may have begun that much
//! earlier, which spares distant members most of a round trip.

use std::sync::Arc;
use std::time::Duration;

use etcd_apply::{Reply, Views};
use etcd_lease::Leadership;
use etcd_membership::MemberId;
use etcd_raft::{Position, RaftInternals};
use tokio::time::{Instant, sleep};

use crate::call::read_index::{APPLY_TIMEOUT, not_applied};
use crate::lease::confirmations::Confirmations;
use crate::{Error, Leases};

/// How often in an election timeout a renewal looks for responses to earlier heartbeats.
const SAMPLES_PER_TIMEOUT: u32 = 10;

/// Runs the clocks of leases while this member leads.
pub(crate) struct LeaseLeader {
    pub(super) raft: RaftInternals<Reply>,
    pub(super) views: Views,
    pub(super) member_id: MemberId,
    pub(super) leases: Leases,
    pub(super) confirmations: Confirmations,
}

impl LeaseLeader {
    /// Whether this member is the leader as far as it knows.
    pub(crate) fn leads(&self) -> bool {
        self.raft.leader() == Some(self.member_id)
    }

    /// Starts or stops the clocks of leases to match Raft's leader. Returns the term if they run
    /// here. They start once this member has applied an entry of its own term, and so all entries
    /// of earlier terms.
    pub(crate) fn primary_term(&self) -> Option<u64> {
        let status = self.raft.status();
        let lessor = &self.views.lessor;
        let has_ended = |term| {
            // Without a known leader this member may still lead, so its clocks go on.
            let has_other_leader = status.leader.is_some_and(|leader| leader != status.member);
            term < status.term || (term == status.term && has_other_leader)
        };
        if lessor.term().is_some_and(has_ended) {
            lessor.demote();
        }
        if !status.is_leader() || status.applied.term != status.term {
            return None;
        }
        lessor.promote(Leadership {
            term: status.term,
            extension: self.leases.election_timeout(),
            checkpoint_interval: self.leases.checkpoint_interval(),
        });
        Some(status.term)
    }

    /// Like [`LeaseLeader::primary_term`], for a caller that polls. It also extends the leases if
    /// the quorum was lost.
    pub(crate) fn poll_primary(&self) -> Option<u64> {
        self.primary_term().inspect(|term| self.extend_after_silence(*term))
    }

    /// Extends the leases by the time without a quorum since the last call, as clients could not renew them then.
    pub(crate) fn extend_after_silence(&self, term: u64) {
        self.views.lessor.set_time_without_quorum(term, self.raft.time_without_quorum(term));
    }

    /// Whether a quorum confirms, after this call, that this member leads in `term`.
    pub(crate) async fn is_confirmed(self: &Arc<Self>, term: u64) -> bool {
        self.confirm_leader().await.is_some_and(|position| position.term == term)
    }

    /// Whether a later leader than that of `term` would keep a lease for its whole time to live from now.
    pub(crate) async fn is_renewal_confirmed(self: &Arc<Self>, term: u64) -> bool {
        // Terms only grow, so the confirmation is one of this term.
        let confirmed = || self.raft.leader_confirmed().filter(|_| self.raft.status().term == term);
        tokio::select! {
            biased;
            // The only voter is its own quorum, so for it this is ready at once.
            () = earlier_round(confirmed, self.leases.election_timeout()) => true,
            is_confirmed = self.is_confirmed(term) => is_confirmed,
        }
    }

    /// Like [`LeaseLeader::is_confirmed`], but also waits until this member has applied all entries that
    /// were committed before the call. A lease that it does not have then does not exist.
    pub(crate) async fn is_up_to_date(self: &Arc<Self>, term: u64) -> Result<bool, Error> {
        match self.confirm_leader().await {
            Some(position) if position.term == term => {
                let applied =
                    self.raft.applied(position.index, Instant::now() + APPLY_TIMEOUT).await;
                applied.map(|()| true).map_err(not_applied)
            }
            _ => Ok(false),
        }
    }

    async fn confirm_leader(self: &Arc<Self>) -> Option<Position> {
        if let Some(_lane) = self.confirmations.alone() {
            return self.raft.confirm_leader().await;
        }
        let (confirmation, must_start) = self.confirmations.push();
        if must_start {
            // This needs its own task, because other callers wait for it and may outlive this
            // caller.
            tokio::spawn(request_confirmations(self.clone()));
        }
        // The channel is closed only when the member stops.
        confirmation.await.ok().flatten()
    }
}

/// Completes when a quorum responds, after this call, to a round that began at most `extension` before it. `confirmed`
/// returns the start of the latest confirmed round.
async fn earlier_round(confirmed: impl Fn() -> Option<Instant>, extension: Duration) {
    let (start, known) = (Instant::now(), confirmed());
    while !confirmed().is_some_and(|sent| Some(sent) > known && sent + extension >= start) {
        sleep(extension / SAMPLES_PER_TIMEOUT).await;
    }
}

/// Asks a quorum for confirmations until no caller waits for one.
async fn request_confirmations(lease_leader: Arc<LeaseLeader>) {
    loop {
        let waiters = lease_leader.confirmations.take();
        if waiters.is_empty() {
            return;
        }
        let confirmed = lease_leader.raft.confirm_leader().await;
        for waiter in waiters {
            // The caller may have gone.
            let _ = waiter.send(confirmed);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    /// How long a renewal waits if the latest confirmed round began so many milliseconds ago.
    async fn wait_ms(age_ms: impl Fn(u128) -> u128) -> Option<u128> {
        sleep(SECOND * 100).await;
        let start = Instant::now();
        let age = || Duration::from_millis(age_ms(start.elapsed().as_millis()) as u64);
        let round = earlier_round(|| Some(Instant::now() - age()), SECOND);
        tokio::time::timeout(SECOND * 20, round).await.ok().map(|()| start.elapsed().as_millis())
    }

    #[tokio::test(start_paused = true)]
    async fn a_renewal_needs_a_new_response_to_a_recent_round() {
        assert_eq!(wait_ms(|_| 900).await, Some(100));
        assert_eq!(wait_ms(|_| 1500).await, Some(500));
        assert_eq!(wait_ms(|elapsed| elapsed + 1).await, None, "a partitioned leader");
        let woken = |elapsed| elapsed + if elapsed == 0 { 5000 } else { 4900 };
        assert_eq!(wait_ms(woken).await, None, "a leader that reads old responses after a pause");
    }
}
