//! The peer URLs of a member, and those of the others.

use std::collections::BTreeSet;

use etcd_membership::InitialCluster;
use etcd_migration::known_peers;

use crate::settings::Settings;

pub(super) fn own_urls(settings: &Settings) -> Vec<String> {
    let urls = &settings.config.clustering.initial_advertise_peer_urls;
    urls.iter().map(|url| url.as_str().to_owned()).collect()
}

pub(super) fn has_own(settings: &Settings, urls: &[String]) -> bool {
    own_urls(settings).iter().any(|url| urls.contains(url))
}

pub(super) fn configured_peers(settings: &Settings) -> Vec<String> {
    let Ok(cluster) = InitialCluster::parse(&settings.config.clustering.initial_cluster) else {
        return Vec::new();
    };
    let others = cluster.iter().filter(|(name, _)| *name != settings.config.member.name);
    others.flat_map(|(_, urls)| urls.clone().into_vec()).collect()
}

/// Those of the cluster in which the data have last run, or else of the one in the settings.
pub(super) fn last_peers(settings: &Settings) -> Vec<String> {
    let known = Some(known_peers(&settings.paths)).filter(|it| !it.is_empty());
    known.unwrap_or_else(|| [own_urls(settings), configured_peers(settings)].concat())
}

/// These peer URLs, each once, without the member's own.
pub(super) fn others(settings: &Settings, mut urls: Vec<String>) -> Vec<String> {
    let mut seen = BTreeSet::from_iter(own_urls(settings));
    urls.retain(|url| seen.insert(url.clone()));
    urls
}
