//! What a member's settings and data say of its cluster.

use std::collections::BTreeSet;

use etcd_membership::{InitialCluster, Member};

/// The member whose data are replaced.
#[derive(Debug, Clone, Default)]
pub struct Host {
    /// Its `--name`.
    pub name: String,
    /// Its `--initial-advertise-peer-urls`.
    pub peer_urls: Vec<String>,
    /// Its `--initial-cluster`, which is empty with discovery.
    pub initial_cluster: String,
    /// Whether it has `--initial-cluster-state=existing`. That list then has only the members of the day it joined.
    pub has_joined: bool,
    /// The peer URLs that it has last noted beside its data. They outlast damage to the data.
    pub known_peers: Vec<String>,
    /// The members in its latest data; none if those are unknown.
    pub members: Vec<Member>,
}

impl Host {
    /// Whether one of these peer URLs is its own.
    pub fn is_among(&self, urls: &[String]) -> bool {
        self.peer_urls.iter().any(|url| urls.contains(url))
    }

    /// These peer URLs, each once, without its own.
    pub fn others(&self, mut urls: Vec<String>) -> Vec<String> {
        let mut seen = BTreeSet::from_iter(self.peer_urls.clone());
        urls.retain(|url| seen.insert(url.clone()));
        urls
    }

    /// Whether both lists have the same peer URLs, apart from its own.
    pub fn have_same_others(&self, lists: [Vec<String>; 2]) -> bool {
        let [one, other] = lists.map(|urls| BTreeSet::from_iter(self.others(urls)));
        one == other
    }

    /// The peer URLs of the other members in its settings.
    pub fn configured_peers(&self) -> Vec<String> {
        let Ok(cluster) = InitialCluster::parse(&self.initial_cluster) else { return Vec::new() };
        let others = cluster.iter().filter(|(name, _)| *name != self.name);
        others.flat_map(|(_, urls)| urls.clone().into_vec()).collect()
    }

    /// Those of the cluster in which its data have last run, or else of the one in its settings.
    pub fn last_peers(&self) -> Vec<String> {
        let known = Some(self.known_peers.clone()).filter(|it| !it.is_empty());
        known.unwrap_or_else(|| [self.peer_urls.clone(), self.configured_peers()].concat())
    }
}

/// The peer URLs of all these members.
pub fn urls_of<'m>(members: impl IntoIterator<Item = &'m Member>) -> Vec<String> {
    members.into_iter().flat_map(|member| member.peer_urls.clone()).collect()
}
