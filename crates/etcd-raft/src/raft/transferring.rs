//! Transfers of leadership, and the choice of their target.

use std::time::Duration;

use etcd_leadership::Fallback;
use etcd_membership::MemberId;
use tokio::time::Instant;

use super::{Raft, RaftInternals};
use crate::TransferError;
use crate::leader::watch::Leader;

impl<R: Send + 'static> Raft<R> {
    /// Transfers leadership to `target`, and waits until this member knows it as the leader. If the target does not
    /// respond or lacks committed entries for an election timeout, plus twice the time of its last responses, this
    /// member remains the leader. If it fails later, this member campaigns again.
    ///
    /// # Errors
    /// See [`TransferError`].
    pub async fn transfer_leader(
        &self,
        target: MemberId,
        deadline: Instant,
    ) -> Result<(), TransferError> {
        self.transfer(target, Fallback::Campaign, deadline).await
    }

    /// As [`Raft::transfer_leader`], for a member that should not lead any longer. If the target fails after it has
    /// responded, another member is asked to lead.
    ///
    /// # Errors
    /// See [`TransferError`].
    pub async fn step_down(
        &self,
        target: MemberId,
        deadline: Instant,
    ) -> Result<(), TransferError> {
        self.transfer(target, Fallback::TransferToAnother, deadline).await
    }

    async fn transfer(
        &self,
        target: MemberId,
        fallback: Fallback,
        deadline: Instant,
    ) -> Result<(), TransferError> {
        if self.shared.leader.current() != Leader::This {
            return Err(TransferError::NotLeader);
        }
        if !self.internals().voters().contains(&target) {
            return Err(TransferError::BadTarget);
        }
        if target == self.shared.member {
            return Ok(());
        }
        match tokio::time::timeout_at(deadline, self.shared.leader.transfer(target, fallback)).await
        {
            Ok(Ok(next)) if next == Some(target.0) => Ok(()),
            Ok(Ok(_)) | Err(_) => Err(TransferError::TimedOut),
            Ok(Err(_)) => Err(TransferError::Stopped),
        }
    }

    /// Sets this member's priority, which is 1 at the start. A leader transfers leadership to a voter with a higher
    /// one that has kept up for a while; a leader with 0 does not wait.
    pub fn set_leader_priority(&self, priority: u32) {
        self.shared.peers.priorities().set_own(priority);
    }
}

impl<R: Send + 'static> RaftInternals<R> {
    /// How long the last responses of a follower took, with its link and its disk. Zero if this member has not led.
    pub fn response_time(&self, follower: MemberId) -> Duration {
        self.shared.peers.leadership().response_time(follower.0)
    }

    /// The other voter with the longest log. `None` if this member does not lead, or there is no other voter.
    pub fn successor(&self) -> Option<MemberId> {
        self.shared.leader.successor(|_| true)
    }

    /// The same among the voters that have enough disk space to lead.
    pub fn successor_with_disk_space(&self) -> Option<MemberId> {
        self.shared.leader.successor(|peer| peer.has_disk_space)
    }
}
