//! Requests the status and the member list from a running member.

use std::fs;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result};
use etcd_proto::etcdserverpb as pb;
use etcd_proto::etcdserverpb::cluster_client::ClusterClient;
use etcd_proto::etcdserverpb::maintenance_client::MaintenanceClient;
use tonic::transport::{Certificate, Channel, ClientTlsConfig, Endpoint};

use super::member::Member;

/// The timeout for connecting and for each request.
const TIMEOUT: Duration = Duration::from_secs(2);

pub(crate) async fn status(member: &Member) -> Result<pb::StatusResponse> {
    let response =
        MaintenanceClient::new(connect(member).await?).status(pb::StatusRequest {}).await;
    Ok(response.with_context(|| format!("asking {} for its status", member.name))?.into_inner())
}

/// Returns this member's view of the member list.
pub(crate) async fn members(member: &Member) -> Result<Vec<pb::Member>> {
    // A serializable read also works without a quorum.
    let request = pb::MemberListRequest { linearizable: false };
    let response = ClusterClient::new(connect(member).await?).member_list(request).await;
    let response = response.with_context(|| format!("asking {} for the members", member.name))?;
    Ok(response.into_inner().members)
}

async fn connect(member: &Member) -> Result<Channel> {
    let mut endpoint =
        Endpoint::from_shared(member.client_url.clone())?.connect_timeout(TIMEOUT).timeout(TIMEOUT);
    if let Some(identity) = &member.identity {
        let read =
            |path: &Path| fs::read(path).with_context(|| format!("reading {}", path.display()));
        let key_pair = tonic::transport::Identity::from_pem(
            read(&identity.certificate)?,
            read(&identity.key)?,
        );
        let authority = Certificate::from_pem(read(&identity.authority)?);
        let tls = ClientTlsConfig::new().ca_certificate(authority).identity(key_pair);
        endpoint = endpoint.tls_config(tls).context("reading the client's certificates")?;
    }
    let connected = endpoint.connect().await;
    connected.with_context(|| format!("connecting to {} at {}", member.name, member.client_url))
}
