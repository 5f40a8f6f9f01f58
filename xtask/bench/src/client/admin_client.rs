//! A client for requests that are not part of the measured load, such as status and compaction.

use std::net::SocketAddr;

use anyhow::{Context, Result};
use etcd_proto::etcdserverpb::auth_client::AuthClient;
use etcd_proto::etcdserverpb::cluster_client::ClusterClient;
use etcd_proto::etcdserverpb::kv_client::KvClient;
use etcd_proto::etcdserverpb::maintenance_client::MaintenanceClient;
use etcd_proto::etcdserverpb::{
    AuthEnableRequest, AuthUserAddRequest, AuthUserGrantRoleRequest, CompactionRequest,
    HashKvRequest, MemberAddRequest, MemberPromoteRequest, MemberRemoveRequest, PutRequest,
    RangeRequest, SnapshotRequest, StatusRequest, StatusResponse,
};
use tonic::Code;
use tonic::transport::{Channel, Endpoint};

/// When a compaction request returns.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Wait {
    /// The compaction is committed; the members remove the records in the background.
    UntilCommitted,
    /// The member has removed the old records from its store.
    UntilPhysical,
}

/// A client of one member, which connects when it is first needed.
#[derive(Clone)]
pub(crate) struct AdminClient(Channel);

impl AdminClient {
    pub(crate) fn new(address: SocketAddr) -> Result<AdminClient> {
        Ok(AdminClient(Endpoint::from_shared(format!("http://{address}"))?.connect_lazy()))
    }

    pub(crate) async fn status(&self) -> Result<StatusResponse> {
        let response = MaintenanceClient::new(self.0.clone()).status(StatusRequest {}).await?;
        Ok(response.into_inner())
    }

    /// The revision of the member's store.
    pub(crate) async fn revision(&self) -> Result<i64> {
        Ok(self.status().await?.header.context("the response has no header")?.revision)
    }

    /// Stores a single key.
    pub(crate) async fn put(&self, key: &str, value: &str) -> Result<()> {
        let (key, value) = (key.to_owned().into(), value.to_owned().into());
        let request = PutRequest { key, value, ..PutRequest::default() };
        KvClient::new(self.0.clone()).put(request).await?;
        Ok(())
    }

    /// Adds the user `root` and enables authentication.
    pub(crate) async fn enable_auth(&self, password: &str) -> Result<()> {
        let (mut auth, root) = (AuthClient::new(self.0.clone()), || "root".to_owned());
        let password = password.to_owned();
        auth.user_add(AuthUserAddRequest { name: root(), password, ..Default::default() }).await?;
        auth.user_grant_role(AuthUserGrantRoleRequest { user: root(), role: root() }).await?;
        auth.auth_enable(AuthEnableRequest {}).await?;
        Ok(())
    }

    /// Compacts up to `revision`.
    pub(crate) async fn compact(&self, revision: i64, wait: Wait) -> Result<()> {
        let request = CompactionRequest { revision, physical: wait == Wait::UntilPhysical };
        KvClient::new(self.0.clone()).compact(request).await?;
        Ok(())
    }

    /// Lets the member hash all its revisions.
    pub(crate) async fn hash_kv(&self) -> Result<()> {
        MaintenanceClient::new(self.0.clone()).hash_kv(HashKvRequest { revision: 0 }).await?;
        Ok(())
    }

    /// Returns the id of the new member.
    pub(crate) async fn add_learner(&self, peer_url: &str) -> Result<u64> {
        let request = MemberAddRequest { peer_urls: vec![peer_url.to_owned()], is_learner: true };
        let response = ClusterClient::new(self.0.clone()).member_add(request).await?;
        Ok(response.into_inner().member.context("the response has no member")?.id)
    }

    /// Fails until the learner has caught up.
    pub(crate) async fn promote(&self, id: u64) -> Result<()> {
        ClusterClient::new(self.0.clone()).member_promote(MemberPromoteRequest { id }).await?;
        Ok(())
    }

    pub(crate) async fn remove_member(&self, id: u64) -> Result<()> {
        ClusterClient::new(self.0.clone()).member_remove(MemberRemoveRequest { id }).await?;
        Ok(())
    }

    /// Receives a snapshot, and discards it.
    pub(crate) async fn read_snapshot(&self) -> Result<()> {
        let response = MaintenanceClient::new(self.0.clone()).snapshot(SnapshotRequest {}).await?;
        let mut chunks = response.into_inner();
        while chunks.message().await?.is_some() {}
        Ok(())
    }

    /// Whether the member implements `RangeStream`. Servers before 3.7 do not.
    pub(crate) async fn supports_range_stream(&self) -> bool {
        let request = RangeRequest { key: b"ready"[..].into(), ..RangeRequest::default() };
        let response = KvClient::new(self.0.clone()).range_stream(request).await;
        response.map_or_else(|status| status.code() != Code::Unimplemented, |_| true)
    }
}
