//! Finds the cluster of a member whose data are damaged, so that it can rejoin with the same id.

use std::time::Duration;

use etcd_config::Clustering;
use etcd_membership::{Member, PeerUrls};
use etcd_raft::Identity;
use etcd_transport::Dialer;
use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;

use crate::Error;
use crate::data_directory::{Bootstrapped, FirstStart};
use crate::peer_client::{PeerCluster, fetch_cluster, fetch_first_cluster};

/// The timeout for asking another member.
const TIMEOUT: Duration = Duration::from_secs(10);

/// Whether a member has the peer URLs that this one advertises.
pub(crate) fn is_own(member: &Member, clustering: &Clustering) -> bool {
    let advertised = clustering.initial_advertise_peer_urls.iter().map(|url| url.as_str());
    PeerUrls::parse(&member.peer_urls).ok() == PeerUrls::parse(advertised).ok()
}

/// Finds this member in the running cluster by its peer URLs. Returns `None` if it is not a member.
///
/// # Errors
/// `Configuration` if too few members respond to have all committed entries. The damaged data may be needed then.
pub(crate) async fn find_cluster(
    others: &[Member],
    clustering: &Clustering,
    dialer: &Dialer,
) -> Result<Option<Bootstrapped>, Error> {
    let response = fetch_first_cluster(dialer, &others.iter().collect::<Vec<_>>(), TIMEOUT).await;
    let PeerCluster { cluster, members } = response.map_err(Error::Configuration)?;
    let Some(local) = members.iter().find(|member| is_own(member, clustering)) else {
        return Ok(None);
    };
    let voters = members.iter().filter(|member| !member.is_learner);
    let needed = voters.clone().count().div_ceil(2);
    let requests: FuturesUnordered<_> = voters
        .filter(|other| other.id != local.id)
        .map(|other| fetch_cluster(dialer, other, TIMEOUT))
        .collect();
    let running = requests.filter(|it| std::future::ready(it.is_ok())).take(needed).count().await;
    if running < needed {
        return Err(Error::Configuration(format!(
            "{needed} other voters must run with their data, and {running} do"
        )));
    }
    let identity = Identity { member: local.id, cluster };
    Ok(Some(Bootstrapped { identity, first_start: FirstStart::Rejoin(members) }))
}
