//! The leader sets the cluster version: its own in a new cluster, later the lowest server version of all
//! members, or the target of a downgrade.

use std::time::Duration;

use bytes::Bytes;
use etcd_apply::{Reply, Version, Views};
use etcd_bootstrap::{CLUSTER_VERSION, ETCD_VERSION, MIN_CLUSTER_VERSION, peer_client};
use etcd_proto::etcdserverpb::InternalRaftRequest;
use etcd_proto::membershippb::{ClusterVersionSetRequest, DowngradeInfoSetRequest};
use etcd_raft::RaftInternals;
use etcd_transport::Dialer;
use futures_util::future::BoxFuture;
use prost::Message as _;
use tokio::time::Instant;

/// How often the leader checks the versions of the members (etcd: 4 s).
const POLL_INTERVAL: Duration = Duration::from_secs(4);

/// Sets the cluster version while this member is the leader. It is cheap to clone.
#[derive(Clone)]
pub struct VersionMonitor {
    raft: RaftInternals<Reply>,
    views: Views,
    dialer: Dialer,
    /// The timeout of a command.
    timeout: Duration,
}

impl VersionMonitor {
    /// `timeout` bounds each command that the monitor proposes.
    pub fn new(
        raft: RaftInternals<Reply>,
        views: Views,
        dialer: Dialer,
        timeout: Duration,
    ) -> VersionMonitor {
        VersionMonitor { raft, views, dialer, timeout }
    }

    /// Keeps the cluster version up to date. Runs until it is dropped.
    pub fn update(self) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            let mut ticks = tokio::time::interval(POLL_INTERVAL);
            loop {
                ticks.tick().await;
                if !self.raft.status().is_leader() {
                    ticks.reset_after(self.leader_poll());
                    continue;
                }
                let Some(next_version) = self.next_version().await else { continue };
                let from = self.views.cluster().version_number();
                let from = from.map(Version::short);
                let cluster_version_set =
                    Some(ClusterVersionSetRequest { ver: next_version.to_string() });
                let command = InternalRaftRequest { cluster_version_set, ..Default::default() };
                let to = next_version.short();
                match self.propose(&command).await {
                    Ok(()) => {
                        tracing::info!(from, cluster_version = to, "cluster version is updated")
                    }
                    Err(error) => tracing::warn!(error, to, "failed to update cluster version"),
                }
            }
        })
    }

    /// Ends a downgrade once all members run its target version. Checks this every `period`; zero means never.
    pub fn end_downgrade(self, period: Duration) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            if period.is_zero() {
                return;
            }
            loop {
                tokio::time::sleep(period).await;
                let Some(target) = self.views.cluster().downgrade.target else { continue };
                if !self.raft.status().is_leader()
                    || !is_reached(&self.member_versions().await, target)
                {
                    continue;
                }
                tracing::info!(cluster_version = %target, "the cluster has been downgraded");
                let ended = DowngradeInfoSetRequest { enabled: false, ver: String::new() };
                let command =
                    InternalRaftRequest { downgrade_info_set: Some(ended), ..Default::default() };
                if let Err(error) = self.propose(&command).await {
                    tracing::warn!(error, "failed to cancel downgrade");
                }
            }
        })
    }

    /// How often a follower checks whether it has become the leader. More often in a new cluster, which should
    /// get its version soon after the first election.
    fn leader_poll(&self) -> Duration {
        match self.views.cluster().version {
            None => POLL_INTERVAL / 40,
            Some(_) => POLL_INTERVAL,
        }
    }

    /// The new cluster version; `None` if it need not change.
    async fn next_version(&self) -> Option<Version> {
        let cluster = self.views.cluster();
        if cluster.members.is_empty() {
            return None;
        }
        let own = parse_built_in(CLUSTER_VERSION);
        // etcd sets the minimum while a founder is silent, and clients then call the API of 3.0. No member
        // of this server is that old.
        let minimum = parse_built_in(MIN_CLUSTER_VERSION);
        let Some(set) = cluster.version_number().filter(|set| *set > minimum) else {
            return Some(own);
        };
        let target = cluster.downgrade.target;
        if set == target.unwrap_or(own) {
            return None;
        }
        decide(set, lowest(&self.member_versions().await)?, target)
    }

    /// The server versions of all members; `None` for members that do not respond.
    async fn member_versions(&self) -> Vec<Option<Version>> {
        let own = self.raft.status().member;
        let mut versions = vec![Version::parse(ETCD_VERSION)];
        let cluster = self.views.cluster();
        for member in cluster.members.iter().filter(|member| member.id != own) {
            let version = peer_client::version(
                &self.dialer,
                member,
                etcd_bootstrap::peer_client::VERSION_TIMEOUT,
            )
            .await;
            versions.push(version.as_deref().and_then(Version::parse));
        }
        versions
    }

    async fn propose(&self, command: &InternalRaftRequest) -> Result<(), String> {
        let command = Bytes::from(command.encode_to_vec());
        match self.raft.propose(command, Instant::now() + self.timeout).await {
            Ok(Ok(_)) => Ok(()),
            Ok(Err(refusal)) => Err(refusal.to_string()),
            Err(error) => Err(error.to_string()),
        }
    }
}

/// Parses one of this server's own versions.
fn parse_built_in(text: &str) -> Version {
    Version::parse(text).expect("the built-in versions are valid")
}

/// The lowest version; `None` if any is unknown.
fn lowest(versions: &[Option<Version>]) -> Option<Version> {
    versions.iter().copied().collect::<Option<Vec<_>>>()?.into_iter().min()
}

fn is_reached(versions: &[Option<Version>], target: Version) -> bool {
    versions.iter().all(|version| *version == Some(target))
}

/// Decides the new cluster version from the current one, the lowest server version and the
/// downgrade target.
fn decide(set: Version, lowest: Version, target: Option<Version>) -> Option<Version> {
    match target {
        None => (set.major == lowest.major && set < lowest).then_some(lowest),
        Some(target) if target == set => None,
        Some(target) if [set, lowest].iter().all(|from| from.below() == Some(target)) => {
            Some(target)
        }
        Some(target) => {
            tracing::error!(%target, %set, %lowest, "cannot downgrade to the target version");
            None
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn version(text: &str) -> Option<Version> {
        Version::parse(text)
    }

    #[track_caller]
    fn check(set: &str, lowest: &str, target: &str, expected: &str) {
        let decided = decide(parse_built_in(set), parse_built_in(lowest), version(target));
        assert_eq!(decided, version(expected), "{set:?} {lowest:?} {target:?}");
    }

    #[test]
    fn the_cluster_version_is_the_lowest_server_version() {
        check("3.4.0", "3.7.1", "", "3.7.0");
        check("3.6.0", "3.7.1", "", "3.7.0");
        check("3.7.0", "3.7.1", "", "");
        check("3.7.0", "3.6.1", "", "");
        check("3.7.0", "4.0.0", "", "");
    }

    #[test]
    fn a_downgrade_lowers_the_version_by_one_minor_version() {
        check("3.7.0", "3.7.1", "3.6.0", "3.6.0");
        check("3.6.0", "3.7.1", "3.6.0", "");
        check("3.6.0", "3.6.1", "3.6.0", "");
        check("3.7.0", "3.6.1", "3.6.0", "");
        check("3.7.0", "3.7.1", "3.5.0", "");
    }

    #[test]
    fn a_downgrade_ends_when_all_members_run_its_target() {
        let target = version("3.6.0").expect("a version");
        let of = |texts: &[&str]| texts.iter().map(|text| version(text)).collect::<Vec<_>>();
        assert!(is_reached(&of(&["3.6.1", "3.6.0"]), target));
        assert!(!is_reached(&of(&["3.6.1", "3.7.1"]), target));
        assert!(!is_reached(&of(&["3.6.1", ""]), target));
        assert_eq!(lowest(&of(&["3.7.1", "3.6.1", "3.10.0"])), version("3.6.0"));
        assert_eq!(lowest(&of(&["3.7.1", ""])), None);
    }
}
