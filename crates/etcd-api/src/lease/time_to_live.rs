//! Asks the leader for the time to live of leases, which only its clocks know.

use std::sync::Arc;

use etcd_apply::Views;
use etcd_membership::Member;
use etcd_proto::etcdserverpb::{LeaseTimeToLiveRequest, LeaseTimeToLiveResponse};
use etcd_proto::leasepb::LeaseInternalRequest;
use tokio::time::Instant;

use crate::Error;
use crate::admission::accounting::SMALL_BYTES;
use crate::leader_link::{Leader, LeaderLink};
use crate::lease::leadership::LeaseLeader;

/// The reply of a member to a question about a lease.
pub(crate) enum LeaseReply<T> {
    Found(T),
    /// There is no such lease.
    NotFound,
    /// The member does not lead. etcd calls the lessor of the leader the primary one.
    NotPrimary,
}

impl<T> From<Result<T, etcd_lease::Error>> for LeaseReply<T> {
    fn from(result: Result<T, etcd_lease::Error>) -> LeaseReply<T> {
        match result {
            Ok(found) => LeaseReply::Found(found),
            Err(etcd_lease::Error::NotFound) => LeaseReply::NotFound,
            Err(_) => LeaseReply::NotPrimary,
        }
    }
}

/// Reads the time to live of leases.
pub(crate) struct TtlReader {
    pub(super) views: Views,
    pub(super) leader_link: Arc<LeaderLink>,
    pub(super) lease_leader: Arc<LeaseLeader>,
}

impl TtlReader {
    /// The time to live of a lease, and its keys, from the leader. `None` if there is no such lease.
    pub(crate) async fn time_to_live_from_leader(
        &self,
        request: LeaseTimeToLiveRequest,
        deadline: Instant,
    ) -> Result<Option<LeaseTimeToLiveResponse>, Error> {
        loop {
            let reply = match self.leader_link.wait_for_leader(deadline).await? {
                Leader::Local => self.lease_time_to_live_locally(&request).await?,
                Leader::Remote(leader) => {
                    self.lease_time_to_live_remotely(&leader, &request, deadline).await
                }
            };
            match reply {
                LeaseReply::Found(response) => return Ok(Some(response)),
                LeaseReply::NotFound => return Ok(None),
                LeaseReply::NotPrimary => self.leader_link.pause(deadline).await?,
            }
        }
    }

    /// The time to live of a lease, and its keys, if this member leads.
    pub(crate) async fn lease_time_to_live_locally(
        &self,
        request: &LeaseTimeToLiveRequest,
    ) -> Result<LeaseReply<LeaseTimeToLiveResponse>, Error> {
        let Some(term) = self.lease_leader.primary_term() else {
            return Ok(LeaseReply::NotPrimary);
        };
        if !self.lease_leader.is_up_to_date(term).await? {
            return Ok(LeaseReply::NotPrimary);
        }
        let time = match self.views.lessor.time_to_live(request.id).into() {
            LeaseReply::Found(time) => time,
            LeaseReply::NotFound => return Ok(LeaseReply::NotFound),
            LeaseReply::NotPrimary => return Ok(LeaseReply::NotPrimary),
        };
        let keys = match request.keys {
            true => keys(&self.views, request.id).await?,
            false => Vec::new(),
        };
        if !self.lease_leader.leads() {
            // This process may have been paused, and the lease may have expired on a new leader.
            return Ok(LeaseReply::NotPrimary);
        }
        Ok(LeaseReply::Found(LeaseTimeToLiveResponse {
            header: None,
            id: request.id,
            ttl: time.left_seconds,
            granted_ttl: time.granted_seconds,
            keys,
        }))
    }

    async fn lease_time_to_live_remotely(
        &self,
        leader: &Member,
        request: &LeaseTimeToLiveRequest,
        deadline: Instant,
    ) -> LeaseReply<LeaseTimeToLiveResponse> {
        let Some(mut client) = self.leader_link.leader_client(leader) else {
            return LeaseReply::NotPrimary;
        };
        let request = LeaseInternalRequest { lease_time_to_live_request: Some(*request) };
        let response = client.time_to_live(self.leader_link.peer_request(request));
        match self.leader_link.unless_replaced(leader, response, deadline).await {
            None => LeaseReply::NotPrimary,
            Some(response) => match response.lease_time_to_live_response {
                Some(response) => LeaseReply::Found(response),
                None => LeaseReply::NotFound,
            },
        }
    }
}

/// The keys of a lease. Many are read on a blocking thread, since there may be a million.
async fn keys(views: &Views, id: i64) -> Result<Vec<bytes::Bytes>, Error> {
    if views.lessor.key_bytes(id) <= SMALL_BYTES {
        return Ok(views.lessor.keys(id));
    }
    let lessor = views.lessor.clone();
    let keys = tokio::task::spawn_blocking(move || lessor.keys(id)).await;
    // The read does not panic, so an error means that the runtime shuts down.
    keys.map_err(|_| Error::Stopped)
}
