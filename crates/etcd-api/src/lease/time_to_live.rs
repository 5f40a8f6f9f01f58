//! Asks the leader for the time to live of leases, which only its clocks know.

use std::time::Duration;

use etcd_apply::Views;
use etcd_membership::Member;
use etcd_proto::etcdserverpb::{LeaseTimeToLiveRequest, LeaseTimeToLiveResponse};
use etcd_proto::leasepb::LeaseInternalRequest;
use tokio::time::Instant;
use tonic::{Request, Status};

use crate::{Api, Error};

/// The pause before the leader is looked up or asked again (etcd: 50 ms).
const RETRY_INTERVAL: Duration = Duration::from_millis(50);
/// The metadata with the cluster id of the member that sends a request.
pub(crate) const CLUSTER: &str = "x-etcd-cluster-id";

/// The leader.
pub(crate) enum Leader {
    Local,
    Remote(Member),
}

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

impl Api {
    /// The time to live of a lease, and its keys, from the leader. `None` if there is no such lease.
    pub(crate) async fn lease_time_to_live(
        &self,
        request: LeaseTimeToLiveRequest,
        deadline: Instant,
    ) -> Result<Option<LeaseTimeToLiveResponse>, Error> {
        loop {
            let reply = match self.wait_for_leader(deadline).await? {
                Leader::Local => self.lease_time_to_live_locally(&request).await?,
                Leader::Remote(leader) => {
                    self.lease_time_to_live_remotely(&leader, &request, deadline).await
                }
            };
            match reply {
                LeaseReply::Found(response) => return Ok(Some(response)),
                LeaseReply::NotFound => return Ok(None),
                LeaseReply::NotPrimary => self.pause(deadline).await?,
            }
        }
    }

    /// The time to live of a lease, and its keys, if this member leads.
    pub(crate) async fn lease_time_to_live_locally(
        &self,
        request: &LeaseTimeToLiveRequest,
    ) -> Result<LeaseReply<LeaseTimeToLiveResponse>, Error> {
        let Some(term) = self.primary_term() else { return Ok(LeaseReply::NotPrimary) };
        if !self.is_up_to_date(term).await? {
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
        if !self.leads() {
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
        let Some(mut client) = self.leader_client(leader) else { return LeaseReply::NotPrimary };
        let request = LeaseInternalRequest { lease_time_to_live_request: Some(*request) };
        let response = client.time_to_live(self.peer_request(request));
        match self.unless_replaced(leader, response, deadline).await {
            None => LeaseReply::NotPrimary,
            Some(response) => match response.lease_time_to_live_response {
                Some(response) => LeaseReply::Found(response),
                None => LeaseReply::NotFound,
            },
        }
    }

    pub(crate) fn leader_client(
        &self,
        leader: &Member,
    ) -> Option<etcd_proto::leasepb::leader_client::LeaderClient<tonic::transport::Channel>> {
        let client = self.leases.client(&leader.peer_urls);
        client.map_err(|reason| tracing::debug!(%reason, "cannot connect to the leader")).ok()
    }

    pub(crate) fn peer_request<T>(&self, message: T) -> Request<T> {
        let mut request = Request::new(message);
        let cluster = self.cluster_id.to_string();
        request.metadata_mut().insert(CLUSTER, cluster.parse().expect("an id is ASCII"));
        request
    }

    /// Waits for the leader's response as long as it leads. Without that a caller would wait for a failed
    /// leader until the connection times out.
    pub(crate) async fn unless_replaced<T>(
        &self,
        leader: &Member,
        response: impl Future<Output = Result<tonic::Response<T>, Status>>,
        deadline: Instant,
    ) -> Option<T> {
        let replaced = async {
            while self.raft.leader() == Some(leader.id) && Instant::now() < deadline {
                tokio::time::sleep(RETRY_INTERVAL).await;
            }
        };
        let response = tokio::select! {
            response = response => response,
            () = replaced => return None,
        };
        match response {
            Ok(response) => Some(response.into_inner()),
            Err(status) => {
                tracing::debug!(%status, leader = %leader.id, "the leader did not respond");
                if status.code() == tonic::Code::Unavailable {
                    self.leases.disconnect();
                }
                None
            }
        }
    }

    /// The leader, if one is known.
    pub(crate) fn find_leader(&self) -> Option<Leader> {
        let leader = self.raft.leader()?;
        if leader == self.member_id {
            return Some(Leader::Local);
        }
        self.views.cluster().members.get(leader).cloned().map(Leader::Remote)
    }

    /// Waits until a leader is known.
    pub(crate) async fn wait_for_leader(&self, deadline: Instant) -> Result<Leader, Error> {
        loop {
            if self.stopping.is_stopping() {
                return Err(Error::Stopped);
            }
            if let Some(leader) = self.find_leader() {
                return Ok(leader);
            }
            if Instant::now() >= deadline {
                return Err(Error::NoLeader);
            }
            tokio::time::sleep(RETRY_INTERVAL).await;
        }
    }

    /// Waits before the next attempt.
    ///
    /// # Errors
    /// `Timeout` if the deadline leaves no time for one.
    pub(crate) async fn pause(&self, deadline: Instant) -> Result<(), Error> {
        if Instant::now() + RETRY_INTERVAL >= deadline {
            return Err(Error::Timeout);
        }
        tokio::time::sleep(RETRY_INTERVAL).await;
        Ok(())
    }
}

/// The keys of a lease. They are read on a blocking thread, since there may be a million.
async fn keys(views: &Views, id: i64) -> Result<Vec<bytes::Bytes>, Error> {
    let lessor = views.lessor.clone();
    let keys = tokio::task::spawn_blocking(move || lessor.keys(id)).await;
    // The read does not panic, so an error means that the runtime shuts down.
    keys.map_err(|_| Error::Stopped)
}
