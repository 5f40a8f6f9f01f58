//! A member that has lost its data rejoins its cluster with the same id. The other members send it a
//! snapshot.

use std::time::Duration;

use axum::http::HeaderMap;
use etcd_config::{Clustering, Discovery};
use etcd_membership::{Member, MemberId, PeerUrls};
use etcd_raft::Identity;
use etcd_transport::Dialer;
use tokio::time::Instant;

use crate::data_directory::Bootstrapped;
use crate::initial_cluster::{initial_cluster, others};
use crate::{Error, peer_client};

/// The timeout for all attempts. A member that has just crashed may count as running for a while.
const TIMEOUT: Duration = Duration::from_secs(10);
/// The pause between two attempts.
const PAUSE: Duration = Duration::from_millis(500);
/// The path on peer listeners. The member id follows.
const PATH: &str = "/members/rejoin/";

/// Finds this member in the running cluster by its peer URLs, and asks the other members to take it back.
/// Returns `None` if it is not a member.
///
/// # Errors
/// `Configuration` if no other member responds, or they refuse.
pub(crate) async fn rejoin(
    name: &str,
    clustering: &Clustering,
    discovery: &Discovery,
    dialer: &Dialer,
) -> Result<Option<Bootstrapped>, Error> {
    let initial = initial_cluster(name, clustering, discovery).await?;
    let others = others(&initial, name);
    let others: Vec<&Member> = others.iter().collect();
    let response = peer_client::fetch_first_cluster(dialer, &others, TIMEOUT)
        .await
        .map_err(Error::Configuration)?;
    let urls = |urls: &[String]| PeerUrls::parse(urls).ok();
    let advertised = clustering.initial_advertise_peer_urls.iter().map(|url| url.as_str());
    let own = PeerUrls::parse(advertised)?;
    let is_own = |member: &&Member| urls(&member.peer_urls).as_ref() == Some(&own);
    let Some(local) = response.members.iter().find(is_own) else { return Ok(None) };
    let others: Vec<&Member> =
        response.members.iter().filter(|other| other.id != local.id).collect();
    request_rejoin(dialer, &others, local.id).await?;
    let identity = Identity { member: local.id, cluster: response.cluster };
    Ok(Some(Bootstrapped { identity, initial_members: None }))
}

/// Asks the other members to take back a member that has lost its data.
///
/// # Errors
/// `Configuration` if they refuse, or have no quorum.
pub(crate) async fn request_rejoin(
    dialer: &Dialer,
    others: &[&Member],
    id: MemberId,
) -> Result<(), Error> {
    let deadline = Instant::now() + TIMEOUT;
    loop {
        let mut reason = "no other member has a peer URL".to_owned();
        for url in others.iter().flat_map(|other| &other.peer_urls) {
            let remaining = deadline.saturating_duration_since(Instant::now());
            let response =
                dialer.post(url, &format!("{PATH}{id}"), HeaderMap::new(), remaining).await;
            reason = match response {
                Ok(response) if response.status().is_success() => return Ok(()),
                Ok(response) => {
                    format!("{url}: {}", String::from_utf8_lossy(response.body()).trim_end())
                }
                Err(error) => error.to_string(),
            };
        }
        if Instant::now() + PAUSE >= deadline {
            return Err(Error::Configuration(format!(
                "member {id} has already been bootstrapped, and without its data the other members do \
                 not let it rejoin: {reason}"
            )));
        }
        tokio::time::sleep(PAUSE).await;
    }
}
