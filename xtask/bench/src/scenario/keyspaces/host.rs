//! A cluster whose tenants each have a prefix or a keyspace.

use std::net::SocketAddr;
use std::sync::Arc;

use anyhow::Result;
use etcd_proto::etcdserverpb::tenant_keyspace_request::Action;
use etcd_proto::etcdserverpb::tenants_client::TenantsClient;
use etcd_proto::etcdserverpb::{
    KeyspaceUser, PrefixLimit, TenantKeyspaceRequest, TenantLimitRequest,
};
use etcd_test_certificates::Authority;
use futures_util::future::try_join_all;
use tempfile::TempDir;
use tokio_rustls::TlsConnector;
use tokio_rustls::rustls::client::Resumption;

use crate::client::load_connection::LoadConnection;
use crate::client::tonic_connection::{TonicConnection, dial};
use crate::client::{login, mutual_tls};
use crate::cluster::{Cluster, Setup};
use crate::program::Program;
use crate::run_config::RunConfig;
use crate::scenario::tenants::set_limits;

/// The quota of each tenant.
const MAX_BYTES: i64 = 2 << 30;

/// What keeps the tenants apart. The stored keys are the same.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Isolation {
    /// A role permits a prefix, which the client adds to its keys.
    Prefixes,
    Keyspaces,
}

/// Three members with authentication.
pub(super) struct Host {
    pub(super) cluster: Cluster,
    isolation: Isolation,
    authority: Authority,
    _certificates: TempDir,
}

impl Host {
    /// Starts the members, and adds the tenants with the numbers below `tenants`.
    pub(super) async fn start(
        program: &Program,
        config: &RunConfig,
        isolation: Isolation,
        tenants: usize,
    ) -> Result<Host> {
        let certificates = TempDir::new()?;
        let authority = Authority::new(certificates.path(), "authority");
        let member = authority.issue("member", &["127.0.0.1"]);
        let mut flags = mutual_tls::member_flags(&authority, &member).to_vec();
        flags.extend(["--bcrypt-cost=4", "--auto-compaction-retention=10m"].map(str::to_owned));
        let setup = Setup { flags, also_tls: true, ..Setup::default() };
        let cluster = Cluster::start_with(program, 3, &config.scratch, setup).await?;
        let leader = cluster.leader_address().await?;
        for tenant in 0..tenants {
            match isolation {
                Isolation::Prefixes => {
                    let range = [prefix(tenant), format!("/clusters/{tenant}0")];
                    login::add(leader, &user(tenant), range).await?;
                }
                Isolation::Keyspaces => login::add_without_role(leader, &user(tenant)).await?,
            }
        }
        if program.is_this_server()? {
            set_limits(leader, quotas(tenants)).await?;
        }
        login::enable(leader).await?;
        if isolation == Isolation::Keyspaces {
            assign_keyspaces(leader, tenants).await?;
        }
        Ok(Host { cluster, isolation, authority, _certificates: certificates })
    }

    /// Returns what the tenant's clients put before their keys.
    pub(super) fn client_prefix(&self, tenant: usize) -> String {
        match self.isolation {
            Isolation::Prefixes => prefix(tenant),
            Isolation::Keyspaces => String::new(),
        }
    }

    /// Opens `count` clients with the tenant's certificate. Each has a connection to every member.
    pub(super) async fn clients(
        &self,
        tenant: usize,
        count: usize,
    ) -> Result<Vec<Vec<LoadConnection>>> {
        let identity = self.authority.issue(&user(tenant), &[]);
        let mut config = mutual_tls::client_config(&self.authority, &identity)?;
        config.resumption = Resumption::disabled();
        let tls = TlsConnector::from(Arc::new(config));
        let connect = async |address: SocketAddr| {
            let stream = tls.connect(address.ip().into(), dial(address).await?).await?;
            LoadConnection::over(stream, address).await
        };
        let mut clients = Vec::with_capacity(count);
        for _ in 0..count {
            clients.push(try_join_all(self.cluster.addresses().into_iter().map(&connect)).await?);
        }
        Ok(clients)
    }

    /// Opens `count` connections with the tenant's token, round-robin over the members. They have no TLS, whose cost
    /// would hide that of a keyspace.
    pub(super) async fn log_in(&self, tenant: usize, count: usize) -> Result<Vec<LoadConnection>> {
        let mut connections = Vec::with_capacity(count);
        for address in self.cluster.addresses().into_iter().cycle().take(count) {
            let token = login::token(&TonicConnection::open(address).await?, &user(tenant)).await?;
            connections.push(LoadConnection::open(address).await?.with_token(token));
        }
        Ok(connections)
    }
}

async fn assign_keyspaces(address: SocketAddr, tenants: usize) -> Result<()> {
    let root = login::connect_as(address, "root").await?;
    let mut client = TenantsClient::with_origin(root.clone(), root.origin());
    for tenant in 0..tenants {
        let user = KeyspaceUser { name: user(tenant), previous_prefix: String::new() };
        let action = Some(Action::Assign(user));
        client.tenant_keyspace(TenantKeyspaceRequest { prefix: prefix(tenant), action }).await?;
    }
    Ok(())
}

fn quotas(tenants: usize) -> TenantLimitRequest {
    let quota = |tenant| PrefixLimit {
        prefix: prefix(tenant).into(),
        max_bytes: MAX_BYTES,
        ..PrefixLimit::default()
    };
    TenantLimitRequest { prefixes: (0..tenants).map(quota).collect(), ..Default::default() }
}

fn user(tenant: usize) -> String {
    format!("cp-{tenant}")
}

fn prefix(tenant: usize) -> String {
    format!("/clusters/{tenant}/")
}
