//! Asks the release's pods about themselves and their cluster. Only a change of the members needs a login.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;
use std::{env, fs};

use etcd_cli::Failure;
use etcd_transport::{DialOptions, Dialer, ServerVerification, Tls};
use futures_util::future::join_all;
use serde_json::Value;

use super::names::{METRICS_PORT, Names, Pod};
use crate::Result;
use crate::client::Client;
use crate::client::config::{Config, Credentials};

/// As long as the chart's readiness probe waits.
const TIMEOUT: Duration = Duration::from_secs(10);
/// What a pod without data answers in place of a server.
pub(super) const NO_DATA: &str = "this pod has no data, and waits for a cluster\n";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Health {
    /// It serves linearizable reads.
    Ready,
    /// It has no data, and runs no server.
    Empty,
    /// Anything else, also no answer.
    Unready,
}

#[derive(Debug, Clone)]
pub(super) struct Member {
    pub(super) id: u64,
    pub(super) peer_urls: Vec<String>,
    pub(super) is_learner: bool,
    pub(super) pod: Option<Pod>,
}

/// What the pods of the voters' StatefulSet have answered.
pub(super) struct Survey {
    pub(super) health: BTreeMap<Pod, Health>,
    /// Those that list their members.
    pub(super) running: Vec<Pod>,
    /// As a ready member lists them, or else any. `None` if no member answers.
    pub(super) members: Option<Vec<Member>>,
}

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
        // A failure of DNS must not make this member seem unwell too.
        let host = if pod == self.own { "127.0.0.1".to_owned() } else { self.names.host(pod) };
        match self.dialer.get(&format!("http://{host}:{METRICS_PORT}"), "/readyz", TIMEOUT).await {
            Ok(response) if response.status().is_success() => Health::Ready,
            Ok(response) if response.body() == NO_DATA => Health::Empty,
            _ => Health::Unready,
        }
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

    pub(super) async fn survey(&self) -> Survey {
        let ask = async |pod| (pod, tokio::join!(self.health(pod), self.members(pod)));
        let answers = join_all(Pod::voters().map(ask)).await;
        let health = answers.iter().map(|(pod, (health, _))| (*pod, *health)).collect();
        let running = answers.iter().filter(|(_, (_, list))| list.is_some());
        let running = running.map(|(pod, _)| *pod).collect();
        let lists = answers.into_iter().filter_map(|(_, (health, list))| Some((health, list?)));
        let members = lists.min_by_key(|(health, _)| *health != Health::Ready);
        Survey { health, running, members: members.map(|(_, list)| list) }
    }

    /// Logs in at a ready voter.
    pub(super) async fn client(&self, survey: &Survey) -> Result<Client> {
        let pod = survey.ready().next().ok_or_else(|| Failure::error("no member is ready"))?;
        let dial_timeout = Some(TIMEOUT);
        let mut config = self.client.only(&self.names.client_url(pod));
        if let Credentials::Password { password, .. } = &mut config.credentials
            && let Ok(current) = fs::read_to_string(&self.password_file)
        {
            *password = current;
        }
        Client::connect(Config { dial_timeout, command_timeout: TIMEOUT, ..config }).await
    }
}

impl Survey {
    pub(super) fn ready(&self) -> impl Iterator<Item = Pod> {
        self.health.iter().filter(|(_, health)| **health == Health::Ready).map(|(pod, _)| *pod)
    }

    pub(super) fn lists(&self, pod: Pod) -> bool {
        self.members.iter().flatten().any(|member| member.pod == Some(pod))
    }
}
