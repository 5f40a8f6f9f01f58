//! Reads the initial cluster from the configuration or from DNS.

use etcd_config::{Clustering, Discovery};
use etcd_membership::{InitialCluster, Member, MemberId};

use crate::{Error, dns_discovery};

/// The members that the configuration names: in `--initial-cluster`, or in the DNS records of
/// `--discovery-srv`.
pub(crate) async fn initial_cluster(
    name: &str,
    clustering: &Clustering,
    discovery: &Discovery,
) -> Result<InitialCluster, Error> {
    let advertised = &clustering.initial_advertise_peer_urls;
    let (domain, service) = (&discovery.discovery_srv, &discovery.discovery_srv_name);
    let text = match domain.as_str() {
        "" => clustering.initial_cluster.clone(),
        domain => dns_discovery::initial_cluster(domain, service, name, advertised).await?,
    };
    InitialCluster::parse(&text).map_err(invalid_initial_cluster)
}

/// The members other than `name`. Their ids are not known yet.
pub(crate) fn others(initial: &InitialCluster, name: &str) -> Vec<Member> {
    let others = initial.iter().filter(|(other, _)| *other != name);
    others.map(|(_, urls)| Member::unstarted(MemberId(0), urls.clone().into_vec())).collect()
}

pub(crate) fn invalid_initial_cluster(error: etcd_membership::Error) -> Error {
    Error::Configuration(format!("error setting up initial cluster: {error}"))
}
