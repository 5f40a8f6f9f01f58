//! The WaitingKeys service of the peer listener: members ask each other whether they may delete a
//! key with which a caller waits for a lock or an election.

use std::sync::Arc;

use bytes::Bytes;
use etcd_apply::Views;
use etcd_membership::{Member, MemberId};
use etcd_proto::leasepb::waiting_keys_client::WaitingKeysClient;
use etcd_proto::leasepb::waiting_keys_server::WaitingKeys;
use etcd_proto::leasepb::{MayDeleteRequest, MayDeleteResponse};
use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use tonic::{Request, Response, Status};

use crate::Leases;
use crate::leader_link::LeaderLink;
use crate::lease::waiting_keys;

#[tonic::async_trait]
impl WaitingKeys for WaitingKeysService {
    async fn may_delete(
        &self,
        request: Request<MayDeleteRequest>,
    ) -> Result<Response<MayDeleteResponse>, Status> {
        self.leader_link.check_cluster(&request)?;
        let may_delete = self.waiting_keys.may_delete(&request.into_inner().key);
        Ok(Response::new(MayDeleteResponse { may_delete }))
    }
}

/// Asks other members about their waiting keys, and answers them.
pub(crate) struct WaitingKeysService {
    pub(super) views: Views,
    pub(super) member_id: MemberId,
    pub(super) leases: Leases,
    pub(super) waiting_keys: Arc<waiting_keys::WaitingKeys>,
    pub(super) leader_link: Arc<LeaderLink>,
}

impl WaitingKeysService {
    /// Whether another member may delete an existing key when its callers have gone. A member that
    /// does not respond counts as one that may. A member that responds with `false` will not delete
    /// the key later either: its next callers with this key find that it exists.
    pub(crate) async fn may_be_deleted_elsewhere(&self, key: &Bytes) -> bool {
        let cluster = self.views.cluster();
        let others = cluster.members.iter().filter(|member| member.id != self.member_id);
        let mut responses: FuturesUnordered<_> =
            others.map(|member| self.may_be_deleted_by(member, key)).collect();
        let any = async {
            while let Some(may_delete) = responses.next().await {
                if may_delete {
                    return true;
                }
            }
            false
        };
        tokio::time::timeout(self.leases.election_timeout(), any).await.unwrap_or(true)
    }

    async fn may_be_deleted_by(&self, member: &Member, key: &Bytes) -> bool {
        let Ok(channel) = self.leader_link.connect(&member.peer_urls) else { return true };
        let request = self.leader_link.peer_request(MayDeleteRequest { key: key.clone() });
        let response = WaitingKeysClient::new(channel).may_delete(request).await;
        response.map_or(true, |response| response.into_inner().may_delete)
    }
}
