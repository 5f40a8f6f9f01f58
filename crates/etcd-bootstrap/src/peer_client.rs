//! HTTP requests to other members: for the members of the cluster before raft is started, and for versions.

use std::time::Duration;

use axum::http::{Response, StatusCode};
use bytes::Bytes;
use etcd_membership::{ClusterId, Member};
use etcd_transport::Dialer;
use futures_util::future::BoxFuture;
use serde::Deserialize;
use serde_json::value::RawValue;
use tokio::task::JoinSet;

use crate::Error;

/// How long another member may take to say what it runs, a new connection included. With a shorter time a cluster on
/// a slow network would never get its version, compression or quotas.
pub const VERSION_TIMEOUT: Duration = Duration::from_secs(15);
/// The path of etcd's peer probes. This server does not serve it, so a success identifies an etcd.
pub(crate) const ETCD_PROBE_PATH: &str = "/raft/probing";
const ETCD_PROBE_TIMEOUT: Duration = Duration::from_secs(1);

/// A cluster, as one of its members reports it.
#[derive(Debug)]
pub(crate) struct PeerCluster {
    pub(crate) cluster: ClusterId,
    pub(crate) members: Vec<Member>,
}

/// What runs at a peer URL.
#[derive(Debug)]
pub(crate) enum Program {
    Etcd,
    ThisServer,
    /// Nothing, or something that does not respond to this member, for this reason.
    Unknown(String),
}

/// The body of `/version`.
#[derive(Debug, Deserialize)]
struct VersionBody {
    etcdserver: String,
    #[serde(default)]
    etcdcluster: String,
}

/// Whether a member has published its client URLs, which needs a quorum.
pub(crate) fn has_served(member: &Member) -> bool {
    !member.client_urls.is_empty()
}

/// Asks `peers` in order for their cluster, and returns the first response. The error has the reasons of all
/// failures.
pub(crate) async fn fetch_first_cluster(
    dialer: &Dialer,
    peers: &[&Member],
    timeout: Duration,
) -> Result<PeerCluster, String> {
    let mut reasons = Vec::new();
    for peer in peers {
        match fetch_cluster(dialer, peer, timeout).await {
            Ok(response) => return Ok(response),
            Err(reason) => reasons.push(reason),
        }
    }
    if reasons.is_empty() {
        reasons.push("no other member is named in --initial-cluster".to_owned());
    }
    Err(reasons.join("; "))
}

/// The server version of a member, such as "3.7.5".
pub async fn version(dialer: &Dialer, peer: &Member, timeout: Duration) -> Option<String> {
    Some(versions(dialer, peer, timeout).await?.etcdserver)
}

/// The cluster version that a member reports: "3.7.0", or other text if there is none yet.
pub(crate) async fn cluster_version(
    dialer: &Dialer,
    peer: &Member,
    timeout: Duration,
) -> Option<String> {
    Some(versions(dialer, peer, timeout).await?.etcdcluster)
}

/// Fails if a peer runs etcd, whose peer protocol is incompatible with this server's.
///
/// # Errors
/// `Configuration` with the URL of the first etcd that is found. Members that do not respond are ignored.
pub fn ensure_no_etcd<'a>(
    dialer: &'a Dialer,
    peers: &'a [&'a Member],
) -> BoxFuture<'a, Result<(), Error>> {
    Box::pin(async move {
        let mut probes = JoinSet::new();
        for url in peers.iter().flat_map(|peer| &peer.peer_urls) {
            let (dialer, url) = (dialer.clone(), url.clone());
            probes.spawn(async move {
                (probe(&dialer, &url, ETCD_PROBE_PATH, ETCD_PROBE_TIMEOUT).await, url)
            });
        }
        while let Some(found) = probes.join_next().await {
            if let Ok((Program::Etcd, url)) = found {
                return Err(running_etcd(&url));
            }
        }
        Ok(())
    })
}

/// Finds out what runs at a peer URL. `path` is [`ETCD_PROBE_PATH`], with or without a query.
pub(crate) async fn probe(dialer: &Dialer, url: &str, path: &str, timeout: Duration) -> Program {
    match dialer.get(url, path, timeout).await.map(|response| response.status()) {
        Ok(status) if status.is_success() => Program::Etcd,
        Ok(StatusCode::NOT_FOUND) => Program::ThisServer,
        Ok(status) => Program::Unknown(format!("{url} answered {status}")),
        Err(error) => Program::Unknown(error.to_string()),
    }
}

/// The error for a peer that runs etcd.
pub(crate) fn running_etcd(url: &str) -> Error {
    Error::Configuration(format!(
        "a running etcd answers at {url}, and etcd-rust cannot be a member of its cluster: \
         stop all members of the cluster first, then start etcd-rust on the data of each"
    ))
}

async fn versions(dialer: &Dialer, peer: &Member, timeout: Duration) -> Option<VersionBody> {
    for url in &peer.peer_urls {
        if let Ok(response) = dialer.get(url, "/version", timeout).await
            && let Ok(version) = serde_json::from_slice::<VersionBody>(response.body())
        {
            return Some(version);
        }
    }
    None
}

/// Asks one member for its cluster.
pub(crate) async fn fetch_cluster(
    dialer: &Dialer,
    peer: &Member,
    timeout: Duration,
) -> Result<PeerCluster, String> {
    let mut reason = "it has no peer URL".to_owned();
    for url in &peer.peer_urls {
        match dialer.get(url, "/members", timeout).await {
            Ok(response) if response.status().is_success() => {
                return parse(&response).map_err(|reason| format!("{url}: {reason}"));
            }
            Ok(response) => reason = format!("{url}/members answered {}", response.status()),
            Err(error) => reason = error.to_string(),
        }
    }
    Err(reason)
}

fn parse(response: &Response<Bytes>) -> Result<PeerCluster, String> {
    let cluster = response.headers().get("x-etcd-cluster-id").and_then(|value| value.to_str().ok());
    let cluster = cluster.ok_or("no cluster id")?.parse().map_err(|_| "a bad cluster id")?;
    let records: Vec<&RawValue> =
        serde_json::from_slice(response.body()).map_err(|error| error.to_string())?;
    let members = records.iter().map(|record| Member::decode(record.get().as_bytes()));
    let members = members.collect::<Result<_, _>>().map_err(|error| error.to_string())?;
    Ok(PeerCluster { cluster, members })
}
