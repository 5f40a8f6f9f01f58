//! The names and URLs that the chart gives its pods.

/// The most pods that the chart allows in each StatefulSet.
const MAX_VOTERS: u32 = 7;
const MAX_REPLICAS: u32 = 10;
pub(super) const METRICS_PORT: u16 = 2381;

/// A pod of the voters' StatefulSet, or of the read replicas'.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Pod {
    pub(super) is_replica: bool,
    pub(super) ordinal: u32,
}

impl Pod {
    pub(super) fn voter(ordinal: u32) -> Pod {
        Pod { is_replica: false, ordinal }
    }

    /// All pods that the voters' StatefulSet can have.
    pub(super) fn voters() -> impl Iterator<Item = Pod> {
        (0..MAX_VOTERS).map(Pod::voter)
    }

    pub(super) fn replicas() -> impl Iterator<Item = Pod> {
        (0..MAX_REPLICAS).map(|ordinal| Pod { is_replica: true, ordinal })
    }
}

#[derive(Clone, Default)]
pub(crate) struct Names {
    pub(super) statefulset: String,
    pub(super) domain: String,
    pub(super) replica_domain: String,
    pub(super) peer_scheme: String,
    pub(super) client_scheme: String,
}

impl Names {
    pub(super) fn statefulset(&self, is_replica: bool) -> String {
        format!("{}{}", self.statefulset, if is_replica { "-replica" } else { "" })
    }

    pub(super) fn name(&self, pod: Pod) -> String {
        format!("{}-{}", self.statefulset(pod.is_replica), pod.ordinal)
    }

    pub(super) fn claim(&self, pod: Pod) -> String {
        format!("data-{}", self.name(pod))
    }

    pub(super) fn host(&self, pod: Pod) -> String {
        let domain = if pod.is_replica { &self.replica_domain } else { &self.domain };
        format!("{}.{domain}", self.name(pod))
    }

    pub(super) fn peer_url(&self, pod: Pod) -> String {
        format!("{}://{}:2380", self.peer_scheme, self.host(pod))
    }

    /// The pod as an entry of `--initial-cluster`.
    pub(super) fn entry(&self, pod: Pod) -> String {
        format!("{}={}", self.name(pod), self.peer_url(pod))
    }

    pub(super) fn client_url(&self, pod: Pod) -> String {
        format!("{}://{}:2379", self.client_scheme, self.host(pod))
    }

    pub(super) fn pod_named(&self, name: &str) -> Option<Pod> {
        let ordinal = name.rsplit_once('-')?.1.parse().ok()?;
        let pods = [false, true].map(|is_replica| Pod { is_replica, ordinal });
        pods.into_iter().find(|pod| self.name(*pod) == name)
    }

    /// `None` for a member that runs elsewhere. A host name may have the cluster's domain or not.
    pub(super) fn pod_at(&self, peer_urls: &[String]) -> Option<Pod> {
        peer_urls.iter().find_map(|url| {
            let (host, _port) = url.split_once("://")?.1.rsplit_once(':')?;
            self.pod_named(host.split_once('.')?.0)
                .filter(|pod| in_cluster(&self.host(*pod)) == in_cluster(host))
        })
    }
}

/// The pod, the Service, the namespace and `svc`.
fn in_cluster(host: &str) -> Vec<&str> {
    host.split('.').take(4).collect()
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;

    pub(crate) fn names() -> Names {
        Names {
            statefulset: "etcd".to_owned(),
            domain: "etcd-peers.shop.svc".to_owned(),
            replica_domain: "etcd-replica-peers.shop.svc".to_owned(),
            peer_scheme: "https".to_owned(),
            client_scheme: "http".to_owned(),
        }
    }

    #[test]
    fn only_the_urls_of_this_release_belong_to_its_pods() {
        let names = names();
        for pod in Pod::voters().chain(Pod::replicas()) {
            assert_eq!(names.pod_at(&[names.peer_url(pod)]), Some(pod));
        }
        let qualified = "https://etcd-4.etcd-peers.shop.svc.cluster.local:2380".to_owned();
        assert_eq!(names.pod_at(&[qualified]), Some(Pod::voter(4)));
        for host in [
            "etcd-4.etcd-peers.other.svc",
            "etcd-04.etcd-peers.shop.svc",
            "my-etcd-4.etcd-peers.shop.svc",
            "etcd-replica-4.etcd-peers.shop.svc",
            "192.0.2.4",
        ] {
            assert_eq!(names.pod_at(&[format!("https://{host}:2380")]), None, "{host}");
        }
    }
}
