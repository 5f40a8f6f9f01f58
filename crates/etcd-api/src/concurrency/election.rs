//! The Election service: one leader of a name at a time, with a value that others observe.

use std::pin::Pin;
use std::sync::Arc;

use bytes::Bytes;
use etcd_proto::etcdserverpb::ResponseHeader;
use etcd_proto::v3electionpb::{
    CampaignRequest, CampaignResponse, LeaderKey, LeaderRequest, LeaderResponse, ProclaimRequest,
    ProclaimResponse, ResignRequest, ResignResponse,
};
use futures_util::stream;
use tokio_stream::Stream;
use tonic::{Request, Response, Status};

use crate::concurrency::client::{Client, LocalServices};
use crate::concurrency::election_observer::ElectionObserver;
use crate::concurrency::queue::{Contender, WaitOutcome};
use crate::concurrency::requests::{delete, first_created, if_create_revision, prefix_of, put};

const NOT_LEADER: &str = "election: not leader";
const NO_LEADER: &str = "election: no leader";
const LEADER_MISSING: &str = "\"leader\" field must be provided";

/// The responses of a call of Observe.
pub(crate) type Leaders = Pin<Box<dyn Stream<Item = Result<LeaderResponse, Status>> + Send>>;

/// Serves Election.
pub(crate) struct ElectionService {
    pub(super) services: Arc<LocalServices>,
}

/// The leadership that a client has won earlier, like the result of etcd's `ResumeElection`. The
/// client still leads as long as the key has this create revision.
#[derive(Clone)]
struct ResumedElection {
    client: Arc<Client>,
    key: Bytes,
    create_revision: i64,
    lease: i64,
}

impl ResumedElection {
    async fn new(
        client: &Arc<Client>,
        leader: Option<LeaderKey>,
    ) -> Result<ResumedElection, Status> {
        let LeaderKey { key, rev, lease, .. } =
            leader.ok_or_else(|| Status::unknown(LEADER_MISSING))?;
        let lease = client.session_lease(lease).await?;
        Ok(ResumedElection { client: client.clone(), key, create_revision: rev, lease })
    }

    /// Changes the value, or fails if the client does not lead any more.
    async fn proclaim(&self, value: &Bytes) -> Result<Option<ResponseHeader>, Status> {
        let put = vec![put(&self.key, value, self.lease)];
        let txn = if_create_revision(&self.key, self.create_revision, put, vec![]);
        let response = self.client.txn(txn).await?;
        match response.succeeded {
            true => Ok(response.header),
            false => Err(Status::unknown(NOT_LEADER)),
        }
    }

    /// Deletes the key. Succeeds even if the client no longer leads.
    async fn resign(&self) -> Result<Option<ResponseHeader>, Status> {
        let delete = vec![delete(&self.key)];
        let txn = if_create_revision(&self.key, self.create_revision, delete, vec![]);
        Ok(self.client.txn(txn).await?.header)
    }
}

/// Waits until the caller leads. If the future is dropped earlier, the caller's key is deleted.
async fn campaign(
    client: &Arc<Client>,
    request: CampaignRequest,
) -> Result<CampaignResponse, Status> {
    let CampaignRequest { name, lease, value } = request;
    let lease = client.session_lease(lease).await?;
    let mut candidate = Contender::for_election(&name, lease, value);
    let key = candidate.key.clone();
    loop {
        let queued = client.enqueue(&candidate).await?;
        candidate.keep_value();
        if !queued.is_first {
            match client.wait_for_turn(&candidate, &queued).await? {
                WaitOutcome::First(_) => {}
                WaitOutcome::Rewritten => continue,
                // etcd responds that the caller leads, and the next candidate may get the same
                // response.
                WaitOutcome::Deleted => return Err(Status::unknown(NOT_LEADER)),
            }
        }
        queued.guard.keep();
        let leader = Some(LeaderKey { name, key, rev: queued.create_revision, lease });
        return Ok(CampaignResponse { header: queued.header, leader });
    }
}

impl ElectionService {
    pub(crate) async fn campaign(
        &self,
        request: Request<CampaignRequest>,
    ) -> Result<Response<CampaignResponse>, Status> {
        let (client, request) = Client::for_caller(&self.services, request);
        Ok(Response::new(client.within_deadline(campaign(&client, request)).await?))
    }

    pub(crate) async fn proclaim(
        &self,
        request: Request<ProclaimRequest>,
    ) -> Result<Response<ProclaimResponse>, Status> {
        let (client, ProclaimRequest { leader, value }) =
            Client::for_caller(&self.services, request);
        let proclaimed =
            async { ResumedElection::new(&client, leader).await?.proclaim(&value).await };
        let header = client.within_deadline(proclaimed).await?;
        Ok(Response::new(ProclaimResponse { header }))
    }

    pub(crate) async fn leader(
        &self,
        request: Request<LeaderRequest>,
    ) -> Result<Response<LeaderResponse>, Status> {
        let (client, LeaderRequest { name }) = Client::for_caller(&self.services, request);
        let range = client.range(first_created(&prefix_of(&name)));
        let response = client.within_deadline(range).await?;
        let kv = response.kvs.into_iter().next().ok_or_else(|| Status::unknown(NO_LEADER))?;
        Ok(Response::new(LeaderResponse { header: response.header, kv: Some(kv) }))
    }

    pub(crate) async fn observe(
        &self,
        request: Request<LeaderRequest>,
    ) -> Result<Response<Leaders>, Status> {
        let (client, LeaderRequest { name }) = Client::for_caller(&self.services, request);
        let observer = ElectionObserver::new(client, prefix_of(&name));
        let leaders = stream::unfold(Some(observer), async |observer| {
            let mut observer = observer?;
            let client = observer.client().clone();
            match client.within_deadline(observer.next()).await.transpose()? {
                Ok(leader) => Some((Ok(leader), Some(observer))),
                Err(status) => Some((Err(status), None)),
            }
        });
        Ok(Response::new(Box::pin(leaders)))
    }

    pub(crate) async fn resign(
        &self,
        request: Request<ResignRequest>,
    ) -> Result<Response<ResignResponse>, Status> {
        let (client, ResignRequest { leader }) = Client::for_caller(&self.services, request);
        let resigned = async { ResumedElection::new(&client, leader).await?.resign().await };
        let header = client.within_deadline(resigned).await?;
        Ok(Response::new(ResignResponse { header }))
    }
}
