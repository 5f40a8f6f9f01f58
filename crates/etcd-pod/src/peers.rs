//! Asks the release's pods about themselves and their cluster. Only a change of the members needs a login.

use std::env;
use std::path::PathBuf;
use std::time::Duration;

use etcd_cli::Failure;
use etcd_client_core::Client;
use etcd_client_core::config::{Config, Credentials};
use etcd_input::{MAX_PASSWORD_BYTES, read_file};
use etcd_transport::{DialOptions, Dialer, ServerVerification, Tls};
use futures_util::future::{join_all, select_ok};
use serde_json::Value;

use super::names::{METRICS_PORT, Names, Pod};
use super::survey::{Health, Member, Survey};
use crate::Result;

/// As long as the chart's readiness probe waits.
const TIMEOUT: Duration = Duration::from_secs(10);
/// What a pod answers in place of a server.
pub(super) const NO_DATA: &str = "this pod has no data, and waits for a cluster\n";
pub(super) const FOREIGN_DATA: &str = "this pod has the data of a cluster at other addresses\n";

pub(super) struct Peers {
    names: Names,
    own: Pod,
    dialer: Dialer,
    client: Config,
    /// The kubelet updates it when the secret changes, unlike the variable. It may not exist.
    password_file: PathBuf,
}

impl Peers {
    /// Reaches peer ports with the certificate that the server's variables name.
    pub(super) fn new(
        names: Names,
        own: Pod,
        client: Config,
        password_file: PathBuf,
    ) -> Result<Peers> {
        let file = |name| env::var_os(name).filter(|it| !it.is_empty()).map(PathBuf::from);
        let mut tls = Tls {
            cert_file: file("ETCD_PEER_CERT_FILE"),
            key_file: file("ETCD_PEER_KEY_FILE"),
            client_cert_file: file("ETCD_PEER_CLIENT_CERT_FILE"),
            client_key_file: file("ETCD_PEER_CLIENT_KEY_FILE"),
            trusted_ca_file: file("ETCD_PEER_TRUSTED_CA_FILE"),
            ..Tls::default()
        };
        if tls.cert_file.is_none() {
            // The certificates of --peer-auto-tls are self-signed.
            tls.server_verification = ServerVerification::Skip;
        }
        let tls = (names.peer_scheme == "https").then(|| tls.client()).transpose();
        let tls = tls.map_err(Failure::bad_arguments)?;
        let dialer = Dialer::new(DialOptions { tls, ..DialOptions::default() });
        Ok(Peers { names, own, dialer, client, password_file })
    }

    pub(super) async fn health(&self, pod: Pod) -> Health {
        match self.dialer.get(&self.metrics_url(pod), "/readyz", TIMEOUT).await {
            Ok(response) if response.status().is_success() => Health::Ready,
            Ok(response) if response.body() == NO_DATA => Health::Empty,
            Ok(response) if response.body() == FOREIGN_DATA => Health::Foreign,
            _ => Health::Unready,
        }
    }

    /// Whether a server runs there, with a leader or without.
    pub(super) async fn is_live(&self, pod: Pod) -> bool {
        let response = self.dialer.get(&self.metrics_url(pod), "/livez", TIMEOUT).await;
        response.is_ok_and(|response| response.status().is_success())
    }

    fn metrics_url(&self, pod: Pod) -> String {
        // A failure of DNS must not make this member seem unwell too.
        let host = if pod == self.own { "127.0.0.1".to_owned() } else { self.names.host(pod) };
        format!("http://{host}:{METRICS_PORT}")
    }

    /// The members as one of them knows them. That needs no quorum, so the list may be old.
    pub(super) async fn members(&self, pod: Pod) -> Option<Vec<Member>> {
        let response =
            self.dialer.get(&self.names.peer_url(pod), "/members", TIMEOUT).await.ok()?;
        let members: Vec<Value> = serde_json::from_slice(response.body()).ok()?;
        let members = members.iter().map(|member| {
            let peer_urls: Vec<String> = serde_json::from_value(member["peerURLs"].clone()).ok()?;
            let (id, pod) = (member["id"].as_u64()?, self.names.pod_at(&peer_urls));
            Some(Member { id, peer_urls, is_learner: member["isLearner"] == true, pod })
        });
        // A member that is joining knows none yet.
        members.collect::<Option<Vec<_>>>().filter(|members| !members.is_empty())
    }

    /// Whether its member serves a linearizable read. Unlike [`Peers::health`], this holds behind a private port too.
    pub(super) async fn has_leader(&self, pod: Pod) -> bool {
        let url = self.names.peer_url(pod);
        let response = self.dialer.get(&url, "/downgrade/enabled", TIMEOUT).await;
        response.is_ok_and(|response| response.status().is_success())
    }

    pub(super) async fn survey(&self) -> Survey {
        let ask = async |pod| {
            let (health, members) = tokio::join!(self.health(pod), self.members(pod));
            (pod, health, members)
        };
        Survey::new(join_all(Pod::voters().map(ask)).await)
    }

    /// The first other voter that says it is ready.
    pub(super) async fn ready_voter(&self) -> Option<Pod> {
        let ask = async |pod| (self.health(pod).await == Health::Ready).then_some(pod).ok_or(());
        let others = Pod::voters().filter(|pod| *pod != self.own);
        select_ok(others.map(|pod| Box::pin(ask(pod)))).await.ok().map(|(pod, _)| pod)
    }

    /// Logs in at a ready voter.
    pub(super) async fn client(&self, survey: &Survey) -> Result<Client> {
        let pod = survey.ready().next().ok_or_else(|| Failure::error("no member is ready"))?;
        Client::connect(self.config(&self.names.client_url(pod))).await
    }

    /// With the current password. The file is the Secret that the jobs get as `ETCDCTL_PASSWORD`, so each of its
    /// bytes counts, as in that variable.
    pub(super) fn config(&self, endpoint: &str) -> Config {
        let mut config = self.client.only(endpoint);
        if let Credentials::Password { password, .. } = &mut config.credentials
            && let Ok(bytes) = read_file(&self.password_file, MAX_PASSWORD_BYTES)
            && let Ok(current) = String::from_utf8(bytes)
        {
            *password = current;
        }
        Config { dial_timeout: Some(TIMEOUT), command_timeout: TIMEOUT, ..config }
    }

    pub(super) fn has_password(&self) -> bool {
        matches!(self.client.credentials, Credentials::Password { .. })
    }
}
