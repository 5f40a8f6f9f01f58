//! The client's calls of the Tenants service.

use super::{Client, Failure, LoginChannel};
use etcd_proto::etcdserverpb as pb;
use pb::tenants_client::TenantsClient;

impl Client {
    /// Lists the limits and their use.
    ///
    /// # Errors
    ///
    /// [`Failure`].
    pub fn tenant_list(&self) -> Result<pb::TenantListResponse, Failure> {
        self.call(self.tenants().tenant_list(pb::TenantListRequest::default()))
    }

    /// Sets limits. Unlike `etcdctl tenant apply`, it leaves the rules as they are.
    ///
    /// # Errors
    ///
    /// [`Failure`].
    pub fn tenant_limit(&self, request: pb::TenantLimitRequest) -> Result<(), Failure> {
        self.call(self.tenants().tenant_limit(request)).map(drop)
    }

    /// Puts the newest rules of tenants in force.
    ///
    /// # Errors
    ///
    /// [`Failure`].
    pub fn tenant_upgrade(&self) -> Result<(), Failure> {
        self.call(self.tenants().tenant_upgrade(pb::TenantUpgradeRequest::default())).map(drop)
    }

    /// Changes a keyspace.
    ///
    /// # Errors
    ///
    /// [`Failure`].
    pub fn tenant_keyspace(
        &self,
        request: pb::TenantKeyspaceRequest,
    ) -> Result<pb::TenantKeyspaceResponse, Failure> {
        self.call(self.tenants().tenant_keyspace(request))
    }

    fn tenants(&self) -> TenantsClient<LoginChannel> {
        TenantsClient::new(self.channel.clone()).max_decoding_message_size(usize::MAX)
    }
}
