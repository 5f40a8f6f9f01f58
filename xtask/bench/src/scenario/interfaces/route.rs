//! The ways from a client to the members.

use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;

use anyhow::Result;
use etcd_test_certificates::Authority;
use tempfile::TempDir;
use tokio_rustls::TlsConnector;
use tokio_rustls::rustls::client::Resumption;

use crate::client::tonic_connection::{TonicConnection, dial};
use crate::client::{login, mutual_tls};
use crate::cluster::{Cluster, Proxy, Setup};
use crate::program::Program;
use crate::run_config::RunConfig;

/// All but [`Route::Lone`] and [`Route::Tenants`] have three members. The first client calls the leader, and the next ones the others in turn.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Route {
    Lone,
    /// Authentication is on, and the user has no role, so that it can get a keyspace.
    Tenants,
    Leader,
    /// The first client calls a follower instead.
    Follower,
    /// Mutual TLS with RSA keys, as kubeadm sets it up.
    Tls,
    ResumedTls,
    /// Mutual TLS, whose certificate names the user.
    Certificate,
    Token,
    Jwt,
    Gateway,
    Proxy,
}

/// The members of a row.
pub(super) struct Target {
    pub(super) program: Program,
    pub(super) cluster: Cluster,
    route: Route,
    addresses: Vec<SocketAddr>,
    tls: Option<TlsConnector>,
    _keys: TempDir,
}

impl Target {
    /// Starts members that anybody can fill.
    pub(super) async fn start(
        program: &Program,
        config: &RunConfig,
        route: Route,
    ) -> Result<Target> {
        let keys = TempDir::new()?;
        let mut setup = Setup { flags: vec!["--bcrypt-cost=4".to_owned()], ..Setup::default() };
        let has_tls = matches!(route, Route::Tls | Route::ResumedTls | Route::Certificate);
        let tls = has_tls.then(|| set_up_tls(keys.path(), route, &mut setup)).transpose()?;
        if route == Route::Jwt {
            setup.flags.push(login::jwt_flag(&keys.path().join("jwt.pem"))?);
        }
        if route == Route::Tenants {
            // Members refuse keyspaces without a retention.
            setup.flags.push("--auto-compaction-retention=10m".to_owned());
        }
        let members = if matches!(route, Route::Lone | Route::Tenants) { 1 } else { 3 };
        let cluster = Cluster::start_with(program, members, &config.scratch, setup).await?;
        let addresses = cluster.addresses();
        Ok(Target { program: program.clone(), cluster, route, addresses, tls, _keys: keys })
    }

    /// Enables authentication, or starts the proxy, if the route has that.
    pub(super) async fn open(&mut self) -> Result<()> {
        let leader = self.cluster.leader_address().await?;
        self.addresses
            .sort_by_key(|address| (*address == leader) == (self.route == Route::Follower));
        match self.route {
            Route::Certificate | Route::Token | Route::Jwt => login::require(leader).await?,
            Route::Tenants => {
                login::add_without_role(leader, login::NAME).await?;
                login::enable(leader).await?;
            }
            Route::Gateway => {
                self.addresses = vec![self.cluster.start_proxy(Proxy::Tcp, &[leader]).await?]
            }
            Route::Proxy => {
                self.addresses = vec![self.cluster.start_proxy(Proxy::Grpc, &[leader]).await?]
            }
            Route::Lone | Route::Leader | Route::Follower | Route::Tls | Route::ResumedTls => {}
        }
        Ok(())
    }

    pub(super) fn address(&self, client: usize) -> SocketAddr {
        self.addresses[client % self.addresses.len()]
    }

    pub(super) async fn connect(&self, client: usize) -> Result<TonicConnection> {
        let address = self.address(client);
        match &self.tls {
            Some(tls) => {
                let stream = tls.connect(address.ip().into(), dial(address).await?).await?;
                TonicConnection::over(stream, format!("https://{address}").parse()?).await
            }
            None if matches!(self.route, Route::Token | Route::Jwt | Route::Tenants) => {
                login::connect(address).await
            }
            None => TonicConnection::open(address).await,
        }
    }
}

fn set_up_tls(directory: &Path, route: Route, setup: &mut Setup) -> Result<TlsConnector> {
    let authority = Authority::new(directory, "authority");
    let issue = |name| {
        let key = rcgen::KeyPair::generate_for(&rcgen::PKCS_RSA_SHA256)?;
        anyhow::Ok(authority.issue_for(&key, name, &["127.0.0.1"]))
    };
    let (member, user) = (issue("member")?, issue(login::NAME)?);
    setup.also_tls = true;
    setup.flags.extend(mutual_tls::member_flags(&authority, &member));
    let mut tls = mutual_tls::client_config(&authority, &user)?;
    if route != Route::ResumedTls {
        tls.resumption = Resumption::disabled();
    }
    Ok(TlsConnector::from(Arc::new(tls)))
}
