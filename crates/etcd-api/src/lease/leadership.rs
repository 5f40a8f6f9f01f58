//! Leadership of the lessor: whether the clocks of leases run on this member, and whether a quorum
//! confirms that it leads.
//!
//! A leader that was partitioned or paused may have been replaced without knowing it. The new
//! leader restarts the time to live of all leases at its election, and grants new ones. So a leader
//! responds to a lease request only after a quorum has confirmed its leadership, in a round that
//! began after the lease was read. A client counts the time to live from its own request, which is
//! earlier than the election of any later leader.

use std::sync::Arc;

use etcd_apply::{Reply, Views};
use etcd_lease::Leadership;
use etcd_membership::MemberId;
use etcd_raft::{Position, Raft};
use tokio::time::Instant;

use crate::call::read_index::{APPLY_TIMEOUT, not_applied};
use crate::{Api, Error, Leases};

/// Runs the clocks of leases while this member leads.
pub(crate) struct LeaseLeader {
    raft: Raft<Reply>,
    views: Views,
    member_id: MemberId,
    leases: Leases,
}

impl LeaseLeader {
    pub(crate) fn new(api: &Api) -> Arc<LeaseLeader> {
        Arc::new(LeaseLeader {
            raft: api.raft.clone(),
            views: api.views.clone(),
            member_id: api.member_id,
            leases: api.leases.clone(),
        })
    }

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

    /// Like [`LeaseLeader::primary_term`], for a caller that polls. It also restarts the clocks if no
    /// quorum has confirmed this member for too long.
    pub(crate) fn poll_primary(&self) -> Option<u64> {
        let term = self.primary_term()?;
        if let Some(confirmed) = self.raft.leader_confirmed() {
            self.views.lessor.confirm(term, confirmed.elapsed());
        }
        Some(term)
    }

    /// Whether a quorum confirms, after this call, that this member leads in `term`.
    pub(crate) async fn is_confirmed(self: &Arc<Self>, term: u64) -> bool {
        self.confirm_leader().await.is_some_and(|position| position.term == term)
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
        let (confirmation, must_start) = self.leases.confirmations().push();
        if must_start {
            // This needs its own task, because other callers wait for it and may outlive this
            // caller.
            tokio::spawn(request_confirmations(self.clone()));
        }
        // The channel is closed only when the member stops.
        confirmation.await.ok().flatten()
    }
}

/// Asks a quorum for confirmations until no caller waits for one.
async fn request_confirmations(lease_leader: Arc<LeaseLeader>) {
    loop {
        let waiters = lease_leader.leases.confirmations().take();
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
