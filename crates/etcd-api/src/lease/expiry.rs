//! The leader revokes expired leases, and checkpoints the remaining time of long ones.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use etcd_apply::{Kind, Outcome, Reply, Views};
use etcd_lease::Due;
use etcd_membership::MemberId;
use etcd_proto::etcdserverpb::{
    InternalRaftRequest, LeaseCheckpoint, LeaseCheckpointRequest, LeaseExpireRequest,
};
use etcd_raft::{ProposeError, RaftInternals};
use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use tokio::time::{Instant, sleep_until};

use crate::call::request_metrics::RequestType;
use crate::lease::leadership::LeaseLeader;
use crate::lease::pending_commands::PendingCommands;
use crate::proposal::command::EncodedCommand;
use crate::proposal::proposer::Proposer;
use crate::{Error, Leases, Limits, Metrics};

/// How often a leader revokes expired leases (etcd: 500 ms).
const REVOKE_INTERVAL: Duration = Duration::from_millis(500);
/// How often a member checks during an election whether it leads. A lease that is granted between
/// its election and this check lives longer, like those of earlier terms.
const ELECTION_POLL_INTERVAL: Duration = Duration::from_millis(50);
/// The maximum number of leases that are revoked at once. Later commands wait for their apply.
const REVOKE_BATCH: usize = 500;
/// The maximum number of checkpoints in a command (etcd: 1000).
const CHECKPOINT_BATCH: usize = 1000;
/// The maximum number of commands with checkpoints in a round (etcd: 500).
const CHECKPOINT_BATCHES_IN_ROUND: usize = 500;
/// Expiries and checkpoints may take this many request timeouts. They wait for the entries in flight and then for their
/// own, and a new attempt would begin with the same wait.
const REQUEST_TIMEOUTS: u32 = 8;

/// Revokes leases when they expire, whenever this member leads. Runs until it is dropped.
pub(crate) async fn expire_leases(expiry: Arc<Expiry>) {
    // After a lost quorum, the renewal of a lease that has expired meanwhile waits for the next poll.
    let polls_in_round = (REVOKE_INTERVAL * 4).div_duration_f64(expiry.leases.election_timeout());
    let steady_interval = REVOKE_INTERVAL.div_f64(polls_in_round.ceil().clamp(1.0, 10.0));
    let mut next = Instant::now();
    let mut round = FuturesUnordered::new();
    loop {
        let (now, changes) = (Instant::now(), expiry.raft.leader_changes());
        let pause = if expiry.lease_leader.poll_primary().is_some() {
            if now >= next && round.is_empty() {
                next = now + REVOKE_INTERVAL;
                round.push(expiry.lease_round());
            }
            steady_interval
        } else if expiry.raft.leader().is_some_and(|leader| leader != expiry.member_id) {
            expiry.leases.election_timeout()
        } else {
            ELECTION_POLL_INTERVAL
        };
        let work = async {
            round.next().await;
            std::future::pending().await
        };
        tokio::select! {
            () = sleep_until(now + pause) => {}
            () = expiry.raft.leader_changed_since(changes) => {}
            () = work => {}
        }
    }
}

/// Revokes expired leases, and makes checkpoints.
pub(crate) struct Expiry {
    pub(super) raft: RaftInternals<Reply>,
    pub(super) views: Views,
    pub(super) member_id: MemberId,
    pub(super) limits: Limits,
    pub(super) leases: Leases,
    pub(super) metrics: Metrics,
    pub(super) proposer: Arc<Proposer>,
    pub(crate) lease_leader: Arc<LeaseLeader>,
}

impl Expiry {
    /// Revokes all expired leases, and makes the checkpoints that are due.
    pub(crate) async fn lease_round(&self) {
        futures_util::join!(self.revoke_all_expired(), self.checkpoint_due_leases());
    }

    /// Revokes expired leases in batches until there are none. It pauses after each batch for as
    /// long as that took, so that other commands get half of the time.
    async fn revoke_all_expired(&self) {
        loop {
            let started = Instant::now();
            let due = self.expired_leases().await;
            let is_last = due.ids.len() < REVOKE_BATCH;
            if !self.revoke_expired(due).await || is_last {
                return;
            }
            tokio::time::sleep(started.elapsed()).await;
        }
    }

    /// A batch of leases whose time has run out.
    pub(crate) async fn expired_leases(&self) -> Due {
        let lessor = self.views.lessor.clone();
        let retry = self.limits.request_timeout;
        // After an election this reads all leases.
        let due = tokio::task::spawn_blocking(move || lessor.due(REVOKE_BATCH, retry)).await;
        // The read does not panic, so an error means that the runtime shuts down.
        due.unwrap_or_default()
    }

    /// Revokes leases that have expired. Returns whether that succeeded for all.
    ///
    /// Whether a lease has expired is decided when the commands enter the log: a client may have revoked a lease and
    /// granted another one with the same id.
    pub(crate) async fn revoke_expired(&self, due: Due) -> bool {
        let due = self.confirmed_expired(due).await;
        if due.ids.is_empty() {
            return false;
        }
        let lessor = self.views.lessor.clone();
        let found = due.clone();
        let revoke = move |pending: PendingCommands| {
            let term = found.term;
            let ids = lessor.expired(found).into_iter();
            ids.filter(|id| !pending.replaced.contains(id)).map(|id| expiry(id, term)).collect()
        };
        let started = Instant::now();
        let decided = self.propose(revoke).await;
        let revoked = decided.as_ref().copied().unwrap_or(0);
        let metrics = self.metrics.requests();
        for _ in 0..revoked {
            let request = RequestType::Command(Kind::LeaseRevoke);
            metrics.observe(request, Outcome::Done, started.elapsed());
        }
        let remaining = self.views.lessor.expired(due);
        metrics.leases_expired.add(revoked as u64);
        if remaining.is_empty() {
            return true;
        }
        self.views.lessor.put_back(&remaining);
        if let Err(reason) = decided {
            tracing::warn!(%reason, leases = remaining.len(), "failed to revoke expired leases");
        }
        false
    }

    /// The leases that are still expired once a quorum has confirmed this member. Clients cannot
    /// renew leases while there is no quorum.
    async fn confirmed_expired(&self, due: Due) -> Due {
        let term = due.term;
        if due.ids.is_empty() {
            return due;
        }
        let lessor = &self.views.lessor;
        if !self.lease_leader.is_confirmed(term).await {
            lessor.put_back(&due.ids);
            return Due::default();
        }
        self.lease_leader.extend_after_silence(term);
        Due { term, ids: lessor.expired(due) }
    }

    /// Makes the checkpoints that are due, in batches. It pauses like [`Expiry::revoke_all_expired`].
    async fn checkpoint_due_leases(&self) {
        for _ in 0..CHECKPOINT_BATCHES_IN_ROUND {
            let started = Instant::now();
            let due = self.views.lessor.count_due_checkpoints(CHECKPOINT_BATCH);
            if due == 0 || !self.checkpoint_batch().await || due < CHECKPOINT_BATCH {
                return;
            }
            tokio::time::sleep(started.elapsed()).await;
        }
    }

    /// Replicates one batch of due checkpoints. Returns whether that succeeded.
    ///
    /// They are taken when they enter the log. So a renewal's reset follows the checkpoint that it resets, and no
    /// checkpoint hits a new lease with the same id.
    async fn checkpoint_batch(&self) -> bool {
        let lessor = self.views.lessor.clone();
        let build = move |PendingCommands { replaced, reset }| {
            let mut due = lessor.due_checkpoints(CHECKPOINT_BATCH);
            due.retain(|(id, _)| !replaced.contains(id) && !reset.contains(id));
            match due.is_empty() {
                true => Vec::new(),
                false => vec![EncodedCommand::of(&checkpoint(due)).into_bytes()],
            }
        };
        let started = Instant::now();
        let proposed = self.propose(build).await;
        let outcome = match &proposed {
            Ok(0) => return true,
            Ok(_) => Outcome::Done,
            Err(error) => {
                tracing::warn!(%error, "failed to checkpoint leases");
                Outcome::Refused
            }
        };
        let request = RequestType::Command(Kind::LeaseCheckpoint);
        self.metrics.requests().observe(request, outcome, started.elapsed());
        proposed.is_ok()
    }

    /// Proposes the commands that `build` returns as they enter the log. Returns their number once they are applied.
    async fn propose(
        &self,
        build: impl FnOnce(PendingCommands) -> Vec<Bytes> + Send + 'static,
    ) -> Result<usize, ProposeError> {
        let deadline = Instant::now() + self.limits.request_timeout * REQUEST_TIMEOUTS;
        let build = |pending: &[Bytes]| build(PendingCommands::decode(pending));
        self.raft.propose_after_pending(PendingCommands::is_relevant, build, deadline).await
    }

    /// Replicates the remaining seconds of leases, by id. Zero stands for the whole time to live.
    pub(crate) async fn checkpoint_leases(&self, remaining: Vec<(i64, i64)>) -> Result<(), Error> {
        self.proposer.propose(&checkpoint(remaining), self.limits.own_deadline()).await.map(drop)
    }
}

/// The command that stores the remaining seconds of leases, by id.
fn checkpoint(remaining: Vec<(i64, i64)>) -> InternalRaftRequest {
    let checkpoints =
        remaining.into_iter().map(|(id, remaining_ttl)| LeaseCheckpoint { id, remaining_ttl });
    let lease_checkpoint = Some(LeaseCheckpointRequest { checkpoints: checkpoints.collect() });
    InternalRaftRequest { lease_checkpoint, ..Default::default() }
}

/// The command that revokes a lease which has expired in this term.
fn expiry(id: i64, term: u64) -> Bytes {
    let lease_expire = Some(LeaseExpireRequest { id, term });
    let command = InternalRaftRequest { lease_expire, ..Default::default() };
    EncodedCommand::of(&command).into_bytes()
}
