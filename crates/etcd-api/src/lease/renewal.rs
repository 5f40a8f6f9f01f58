//! Renews leases on the leader, which may be another member.

use std::sync::Arc;

use etcd_apply::Views;
use etcd_lease::Renewal;
use etcd_membership::Member;
use etcd_proto::etcdserverpb::LeaseKeepAliveRequest;
use etcd_proto::leasepb::RenewAllRequest;
use tokio::time::{Instant, timeout_at};

use crate::leader_link::{Leader, LeaderLink};
use crate::lease::expiry::Expiry;
use crate::lease::keep_alive_batcher::KeepAliveBatcher;
use crate::lease::keep_alive_batcher::{BatchedRenewal, SenderTask};
use crate::lease::leadership::LeaseLeader;
use crate::lease::time_to_live::LeaseReply;
use crate::{Error, Leases, Limits, Stopping};

/// Renews leases.
pub(crate) struct Renewer {
    pub(super) views: Views,
    pub(super) limits: Limits,
    pub(super) leases: Leases,
    pub(super) batcher: KeepAliveBatcher,
    pub(super) stopping: Stopping,
    pub(super) leader_link: Arc<LeaderLink>,
    pub(super) lease_leader: Arc<LeaseLeader>,
    pub(super) expiry: Arc<Expiry>,
}

impl Renewer {
    /// Renews a lease on the leader. Returns its time to live in seconds, or zero if there is no such
    /// lease.
    pub(crate) async fn renew_lease(self: &Arc<Self>, id: i64) -> Result<i64, Error> {
        let deadline = Instant::now() + self.limits.request_timeout;
        let batched = self.renew_lease_batched(id, deadline).await;
        self.complete(id, batched, deadline).await
    }

    /// Like [`Renewer::renew_lease`], for the only renewal of a stream. It may run in the caller's task, so the caller
    /// must keep polling it. A stream does not do that while its earlier responses wait for the client.
    pub(crate) async fn renew_lone_lease(self: &Arc<Self>, id: i64) -> Result<i64, Error> {
        let Some(lane) = self.batcher.alone() else { return self.renew_lease(id).await };
        let deadline = Instant::now() + self.limits.request_timeout;
        let ttls = Box::pin(self.renew_batch(vec![id], deadline)).await;
        drop(lane);
        let batched = ttls.map_or(BatchedRenewal::Failed, |it| BatchedRenewal::with_ttl(it[0]));
        self.complete(id, batched, deadline).await
    }

    async fn complete(
        self: &Arc<Self>,
        id: i64,
        batched: BatchedRenewal,
        deadline: Instant,
    ) -> Result<i64, Error> {
        match batched {
            BatchedRenewal::Renewed(ttl_seconds) => Ok(ttl_seconds),
            // Boxed, since this future takes kilobytes, and few renewals need it.
            batched => Box::pin(self.retry_renewal(id, batched, deadline)).await,
        }
    }

    /// Completes a renewal that its first batch did not.
    async fn retry_renewal(
        self: &Arc<Self>,
        id: i64,
        mut batched: BatchedRenewal,
        deadline: Instant,
    ) -> Result<i64, Error> {
        loop {
            let reply = match batched {
                BatchedRenewal::Renewed(ttl_seconds) => LeaseReply::Found(ttl_seconds),
                BatchedRenewal::SendAlone => {
                    match self.leader_link.wait_for_leader(deadline).await? {
                        Leader::Local => self.renew_lease_locally(id).await?,
                        Leader::Remote(leader) => {
                            self.renew_lease_remotely(&leader, id, deadline).await
                        }
                    }
                }
                BatchedRenewal::Failed => LeaseReply::NotPrimary,
            };
            match reply {
                LeaseReply::Found(ttl_seconds) => return Ok(ttl_seconds),
                LeaseReply::NotFound => return Ok(0),
                LeaseReply::NotPrimary => self.leader_link.pause(deadline).await?,
            }
            self.leader_link.wait_for_leader(deadline).await?;
            // The batches before this one may have later deadlines.
            let retried = timeout_at(deadline, self.renew_lease_batched(id, deadline)).await;
            batched = retried.unwrap_or(BatchedRenewal::Failed);
        }
    }

    /// Renews a lease if this member leads. For one that has expired it waits until that is revoked.
    pub(crate) async fn renew_lease_locally(&self, id: i64) -> Result<LeaseReply<i64>, Error> {
        let lessor = &self.views.lessor;
        loop {
            let Some(term) = self.lease_leader.primary_term() else {
                return Ok(LeaseReply::NotPrimary);
            };
            let is_known = lessor.contains(id);
            let needs_all = !self.leases.is_fast() || !is_known;
            if needs_all && !self.lease_leader.is_up_to_date(term).await? {
                return Ok(LeaseReply::NotPrimary);
            }
            if lessor.has_checkpoint(id) {
                // The next leader would start from the remaining time of the checkpoint.
                self.expiry.checkpoint_leases(vec![(id, 0)]).await?;
            }
            match lessor.renew(id) {
                // The leader took a checkpoint after the check above. The next iteration resets it.
                Ok(Renewal::Renewed { .. }) if lessor.has_checkpoint(id) => {}
                Ok(Renewal::Renewed { ttl_seconds }) => {
                    return Ok(match self.lease_leader.is_renewal_confirmed(term).await {
                        true => LeaseReply::Found(ttl_seconds),
                        false => LeaseReply::NotPrimary,
                    });
                }
                Ok(Renewal::Expired(ending)) => tokio::select! {
                    () = ending.wait() => {}
                    () = self.stopping.stopped() => return Err(Error::Stopped),
                },
                Err(etcd_lease::Error::NotFound) if !is_known => return Ok(LeaseReply::NotFound),
                // It was revoked after the check above. The next iteration confirms that it is gone.
                Err(etcd_lease::Error::NotFound) => {}
                Err(_) => return Ok(LeaseReply::NotPrimary),
            }
        }
    }

    async fn renew_lease_remotely(
        &self,
        leader: &Member,
        id: i64,
        deadline: Instant,
    ) -> LeaseReply<i64> {
        let Some(mut client) = self.leader_link.leader_client(leader) else {
            return LeaseReply::NotPrimary;
        };
        let request = self.leader_link.peer_request(LeaseKeepAliveRequest { id });
        let response = client.renew(request);
        let response = self.leader_link.unless_replaced(leader, response, deadline).await;
        match response.map(|response| response.ttl) {
            None => LeaseReply::NotPrimary,
            Some(0) => LeaseReply::NotFound,
            Some(ttl_seconds) => LeaseReply::Found(ttl_seconds),
        }
    }

    /// Renews a batch of leases if this member leads. Leases that need more than their clock set keep their
    /// time, and have a time to live of zero in the reply.
    pub(crate) async fn renew_leases_locally(&self, ids: &[i64]) -> LeaseReply<Vec<i64>> {
        let Some(term) = self.lease_leader.primary_term() else { return LeaseReply::NotPrimary };
        let lessor = &self.views.lessor;
        let is_fast = self.leases.is_fast() && self.leases.checkpoint_interval().is_none();
        // An earlier leader may have made checkpoints.
        let sets_clock_only = |id| is_fast && !lessor.has_checkpoint(id);
        let renew = |id: &i64| match sets_clock_only(*id).then(|| lessor.renew(*id)) {
            Some(Ok(Renewal::Renewed { ttl_seconds })) => ttl_seconds,
            _ => 0,
        };
        let ttls: Vec<i64> = ids.iter().map(renew).collect();
        match ttls.iter().all(|ttl| *ttl == 0) || self.lease_leader.is_renewal_confirmed(term).await
        {
            true => LeaseReply::Found(ttls),
            false => LeaseReply::NotPrimary,
        }
    }

    /// Renews a lease in a batch with other renewals. The batch has one timer for all of them.
    async fn renew_lease_batched(self: &Arc<Self>, id: i64, deadline: Instant) -> BatchedRenewal {
        let (response, task) = self.batcher.push(id, deadline);
        if task == SenderTask::Start {
            // A task of its own: its batches have renewals of other callers, which may outlast this one.
            tokio::spawn(send_batches(self.clone()));
        }
        // The channel is closed if the batch has failed.
        response.await.unwrap_or(BatchedRenewal::Failed)
    }

    /// Has the leader renew a batch, and returns the times to live. `None` if no leader responds.
    async fn renew_batch(&self, ids: Vec<i64>, deadline: Instant) -> Option<Vec<i64>> {
        match self.leader_link.find_leader()? {
            Leader::Local => match timeout_at(deadline, self.renew_leases_locally(&ids)).await {
                Ok(LeaseReply::Found(ttls)) => Some(ttls),
                _ => None,
            },
            Leader::Remote(leader) => {
                let mut client = self.leader_link.leader_client(&leader)?;
                let count = ids.len();
                let response =
                    client.renew_all(self.leader_link.peer_request(RenewAllRequest { ids }));
                let ttls =
                    self.leader_link.unless_replaced(&leader, response, deadline).await?.ttls;
                (ttls.len() == count).then_some(ttls)
            }
        }
    }
}

/// Sends batches of renewals to the leader until none is pending.
async fn send_batches(renewer: Arc<Renewer>) {
    loop {
        // Streams that are ready to run add their renewals to this batch.
        tokio::task::yield_now().await;
        let batch = renewer.batcher.take();
        let Some(deadline) = batch.iter().map(|renewal| renewal.deadline).min() else { return };
        let ids = batch.iter().map(|renewal| renewal.id).collect();
        let ttls = tokio::select! {
            biased;
            () = renewer.stopping.stopped() => None,
            ttls = renewer.renew_batch(ids, deadline) => ttls,
        };
        for (renewal, ttl_seconds) in batch.into_iter().zip(ttls.unwrap_or_default()) {
            // The caller may have gone.
            let _ = renewal.response.send(BatchedRenewal::with_ttl(ttl_seconds));
        }
    }
}
