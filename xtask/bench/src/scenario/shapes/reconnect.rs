//! Many clients connect and log in at once. After a restart they also list, resume and renew.

use std::net::SocketAddr;
use std::sync::Arc;

use anyhow::{Context, Result, ensure};
use etcd_proto::etcdserverpb::lease_client::LeaseClient;
use etcd_proto::etcdserverpb::{
    LeaseGrantRequest, LeaseKeepAliveRequest, LeaseKeepAliveResponse, RangeRequest,
};
use futures_util::{StreamExt, TryStreamExt, stream};
use tempfile::NamedTempFile;
use tonic::Streaming;

use super::stage::{Stage, own_keys, settle};
use crate::client::tonic_connection::TonicConnection;
use crate::client::{kv_requests, login};
use crate::cluster::Setup;
use crate::figures::Figures;
use crate::load::crowd;
use crate::load::keys::key;

/// Longer than a run.
const TTL_SECONDS: i64 = 3600;
const CONCURRENT_GRANTS: usize = 100;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Tokens {
    Simple,
    Jwt,
}

/// One member, at the default cost of bcrypt. A short list proves each token.
pub(super) async fn logins(stage: Stage<'_>) -> Result<Figures> {
    let mut cluster = stage.start(1, Setup::default()).await?;
    stage.fill(&cluster, own_keys(0).end).await?;
    login::require(cluster.addresses()[0]).await?;
    let address = stage.open(&mut cluster).await?[0];
    let job = move |_| async move {
        let connection = login::connect(address).await?;
        list(&connection, 0).await?;
        Ok(connection)
    };
    let crowd = crowd::measure(&cluster, stage.config.clients, job);
    crowd::with_other_calls(login::connect(address).await?, crowd).await
}

/// Three members. The clients come as soon as all serve again.
pub(super) async fn restart(stage: Stage<'_>, tokens: Tokens) -> Result<Figures> {
    let mut flags = vec!["--bcrypt-cost=4".to_owned()];
    let signing_key = NamedTempFile::new()?;
    if tokens == Tokens::Jwt {
        flags.push(login::jwt_flag(signing_key.path())?);
    }
    let mut cluster = stage.start(3, Setup { flags, ..Setup::default() }).await?;
    let history = Arc::new(stage.quiet_history(&cluster).await?);
    grant_leases(cluster.addresses()[0], stage.config.clients).await?;
    login::require(cluster.addresses()[0]).await?;
    settle(&cluster).await?;
    let started = cluster.restart().await?;

    let addresses = stage.open(&mut cluster).await?;
    let other = login::connect(addresses[0]).await?;
    let job = move |client: usize| {
        let (history, address) = (history.clone(), addresses[client % addresses.len()]);
        async move {
            let connection = login::connect(address).await?;
            tokio::try_join!(
                list(&connection, client),
                history.resume(&connection, own_keys(client)),
                renew(&connection, client),
            )
        }
    };
    let crowd = crowd::measure(&cluster, stage.config.clients, job);
    let mut figures = crowd::with_other_calls(other, crowd).await?;
    figures.set("start ms", started.as_secs_f64() * 1000.0);
    Ok(figures)
}

async fn list(connection: &TonicConnection, client: usize) -> Result<()> {
    let keys = own_keys(client);
    let request =
        RangeRequest { key: key(keys.start), range_end: key(keys.end), ..RangeRequest::default() };
    let pairs = kv_requests::kv(connection).range(request).await?.into_inner().kvs;
    ensure!(keys.map(key).eq(pairs.iter().map(|pair| &pair.key)), "the list has the wrong keys");
    Ok(())
}

async fn grant_leases(address: SocketAddr, clients: usize) -> Result<()> {
    let connection = &TonicConnection::open(address).await?;
    let grants = stream::iter(0..clients).map(|client| async move {
        let request = LeaseGrantRequest { ttl: TTL_SECONDS, id: lease_of(client) };
        leases(connection).lease_grant(request).await.map(drop)
    });
    Ok(grants.buffer_unordered(CONCURRENT_GRANTS).try_collect::<()>().await?)
}

async fn renew(
    connection: &TonicConnection,
    client: usize,
) -> Result<Streaming<LeaseKeepAliveResponse>> {
    let id = lease_of(client);
    let requests = stream::iter([LeaseKeepAliveRequest { id }]).chain(stream::pending());
    let mut responses = leases(connection).lease_keep_alive(requests).await?.into_inner();
    let response = responses.message().await?.context("the keep-alives have ended")?;
    ensure!(response.id == id && response.ttl > 0, "the lease is not renewed: {response:?}");
    Ok(responses)
}

fn lease_of(client: usize) -> i64 {
    client as i64 + 1
}

fn leases(connection: &TonicConnection) -> LeaseClient<TonicConnection> {
    LeaseClient::with_origin(connection.clone(), connection.origin())
}
