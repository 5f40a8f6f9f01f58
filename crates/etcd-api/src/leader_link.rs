//! Finds the leader, and sends it the requests that only it can answer.

use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use axum::http;
use etcd_apply::{Reply, Views};
use etcd_membership::{ClusterId, Member, MemberId};
use etcd_proto::leasepb::leader_client::LeaderClient;
use etcd_raft::{Connect, Identity, RaftInternals};
use etcd_transport::Dialer;
use parking_lot::Mutex;
use tokio::time::Instant;
use tonic::body::Body;
use tonic::transport::Channel;
use tonic::{Request, Status};
use tower::ServiceExt as _;
use tower::util::BoxCloneSyncService;

use crate::{Error, Stopping};

/// The pause before the leader is looked up or asked again (etcd: 50 ms).
const RETRY_INTERVAL: Duration = Duration::from_millis(50);
/// The metadata with the cluster id of the member that sends a request.
const CLUSTER: &str = "x-etcd-cluster-id";

/// A connection to the leader, or a tunnel through its own stream.
pub(crate) type LeaderChannel =
    BoxCloneSyncService<http::Request<Body>, http::Response<Body>, Status>;

/// The leader.
pub(crate) enum Leader {
    Local,
    Remote(Member),
}

/// This member's connection to the leader.
pub(crate) struct LeaderLink {
    raft: RaftInternals<Reply>,
    views: Views,
    cluster_id: ClusterId,
    member_id: MemberId,
    connect: Connect,
    /// The URLs of the leader that was asked last, and the connection to it.
    connection: Mutex<Option<(Vec<String>, Channel)>>,
    stopping: Stopping,
}

impl LeaderLink {
    pub(crate) fn new(
        identity: Identity,
        raft: &RaftInternals<Reply>,
        views: &Views,
        connect: Connect,
        stopping: &Stopping,
    ) -> Arc<LeaderLink> {
        Arc::new(LeaderLink {
            raft: raft.clone(),
            views: views.clone(),
            cluster_id: identity.cluster,
            member_id: identity.member,
            connect,
            connection: Mutex::default(),
            stopping: stopping.clone(),
        })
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

    /// A new connection to the member at these URLs.
    pub(crate) fn connect(&self, urls: &[String]) -> Result<Channel, String> {
        (self.connect)(urls)
    }

    /// A client of the leader. All clients share one connection.
    pub(crate) fn leader_client(&self, leader: &Member) -> Option<LeaderClient<LeaderChannel>> {
        let channel =
            self.tunnel(leader).or_else(|| self.shared_connection(leader).map(boxed_channel))?;
        // A lease may have any number of keys.
        Some(LeaderClient::new(channel).max_decoding_message_size(usize::MAX))
    }

    /// A channel to the leader for a rare call.
    pub(crate) fn new_channel(&self, leader: &Member) -> Result<LeaderChannel, String> {
        self.tunnel(leader).map_or_else(|| self.connect(&leader.peer_urls).map(boxed_channel), Ok)
    }

    /// The leader's own stream, if this member cannot dial it.
    fn tunnel(&self, leader: &Member) -> Option<LeaderChannel> {
        self.raft.tunnel_to(leader.id).map(LeaderChannel::new)
    }

    fn shared_connection(&self, leader: &Member) -> Option<Channel> {
        let mut connection = self.connection.lock();
        if let Some((urls, channel)) = &*connection
            && *urls == leader.peer_urls
        {
            return Some(channel.clone());
        }
        let log = |reason| tracing::debug!(%reason, "cannot connect to the leader");
        let channel = self.connect(&leader.peer_urls).map_err(log).ok()?;
        *connection = Some((leader.peer_urls.clone(), channel.clone()));
        Some(channel)
    }

    pub(crate) fn peer_request<T>(&self, message: T) -> Request<T> {
        let mut request = Request::new(message);
        let cluster = self.cluster_id.to_string();
        request.metadata_mut().insert(CLUSTER, cluster.parse().expect("an id is ASCII"));
        request
    }

    /// Waits for the leader's response as long as it leads, and is reached in the same way. Without that a caller would
    /// wait for a failed leader or a blocked connection until the connection times out.
    pub(crate) async fn unless_replaced<T>(
        &self,
        leader: &Member,
        response: impl Future<Output = Result<tonic::Response<T>, Status>>,
        deadline: Instant,
    ) -> Option<T> {
        let is_tunneled = || self.raft.tunnel_to(leader.id).is_some();
        let was_tunneled = is_tunneled();
        let leads = || self.raft.leader() == Some(leader.id);
        let replaced = async {
            while leads() && is_tunneled() == was_tunneled && Instant::now() < deadline {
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
                // A connection to a proxy may have missed its upgrade while the leader was down.
                if status.code() == tonic::Code::Unavailable
                    || !Dialer::is_grpc_response(status.metadata())
                {
                    self.connection.lock().take();
                }
                None
            }
        }
    }

    /// Refuses a request from a member of another cluster.
    pub(crate) fn check_cluster<T>(&self, request: &Request<T>) -> Result<(), Status> {
        let cluster = request.metadata().get(CLUSTER).and_then(|id| id.to_str().ok());
        match cluster == Some(&self.cluster_id.to_string()) {
            true => Ok(()),
            false => Err(Status::failed_precondition("cluster ID mismatch")),
        }
    }
}

fn boxed_channel(channel: Channel) -> LeaderChannel {
    LeaderChannel::new(channel.map_err(|error| Status::from_error(Box::new(error))))
}
