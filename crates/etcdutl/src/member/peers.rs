//! The peer URLs of a member, and those of the others.

use std::collections::BTreeSet;

use etcd_cli::Failure;
use etcd_membership::{InitialCluster, Member};
use etcd_migration::known_peers;

use crate::settings::Settings;

pub(super) fn own_urls(settings: &Settings) -> Vec<String> {
    let urls = &settings.config.clustering.initial_advertise_peer_urls;
    urls.iter().map(|url| url.as_str().to_owned()).collect()
}

pub(super) fn has_own(settings: &Settings, urls: &[String]) -> bool {
    own_urls(settings).iter().any(|url| urls.contains(url))
}

/// Fails if the member's peer URL is a guess that its data do not confirm. They would pass for another host's copy,
/// whose peers are not asked for a leader. `stored` reads the peer URLs in the data.
pub(super) fn confirm_own_url(
    settings: &Settings,
    stored: impl FnOnce() -> Vec<String>,
) -> Result<(), Failure> {
    if !settings.is_peer_url_guessed
        || has_own(settings, &known_peers(&settings.paths))
        || has_own(settings, &stored())
    {
        return Ok(());
    }
    Err(Failure::error(
        "the unit hides the member's peer URL, so nothing was changed. After --, add \
         --initial-advertise-peer-urls URLS, and the --name, --initial-cluster and --peer-* flags \
         for TLS that etcd gets",
    ))
}

pub(super) fn urls_of<'m>(members: impl IntoIterator<Item = &'m Member>) -> Vec<String> {
    members.into_iter().flat_map(|member| member.peer_urls.clone()).collect()
}

/// Whether both lists have the same peer URLs, apart from the member's own.
pub(super) fn have_same_others(settings: &Settings, lists: [Vec<String>; 2]) -> bool {
    let [one, other] = lists.map(|urls| BTreeSet::from_iter(others(settings, urls)));
    one == other
}

pub(super) fn configured_peers(settings: &Settings) -> Vec<String> {
    let Ok(cluster) = InitialCluster::parse(&settings.config.clustering.initial_cluster) else {
        return Vec::new();
    };
    let others = cluster.iter().filter(|(name, _)| *name != settings.config.member.name);
    others.flat_map(|(_, urls)| urls.clone().into_vec()).collect()
}

/// Those of the cluster in which the data have last run, if they are `known`, or else of the one in the settings.
pub(super) fn last_peers(settings: &Settings, known: &[String]) -> Vec<String> {
    let known = Some(known.to_vec()).filter(|it| !it.is_empty());
    known.unwrap_or_else(|| [own_urls(settings), configured_peers(settings)].concat())
}

/// These peer URLs, each once, without the member's own.
pub(super) fn others(settings: &Settings, mut urls: Vec<String>) -> Vec<String> {
    let mut seen = BTreeSet::from_iter(own_urls(settings));
    urls.retain(|url| seen.insert(url.clone()));
    urls
}
