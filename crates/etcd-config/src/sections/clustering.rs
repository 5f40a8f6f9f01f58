//! Section Clustering: the advertised URLs and the bootstrap settings.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::duration;
use crate::flag::Flag;
use crate::flag::kind::Kind;
use crate::url::Url;

/// The default of `--initial-advertise-peer-urls`.
pub(crate) const DEFAULT_PEER_URL: &str = "http://localhost:2380";
/// The default of `--advertise-client-urls`.
pub(crate) const DEFAULT_CLIENT_URL: &str = "http://localhost:2379";
/// The default of `--initial-cluster`.
pub(crate) const DEFAULT_INITIAL_CLUSTER: &str = "default=http://localhost:2380";

/// The advertised URLs, the bootstrap settings and auto-compaction.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub struct Clustering {
    /// Where the other members reach this one; sorted.
    pub initial_advertise_peer_urls: Vec<Url>,
    /// `name=url,name=url,...` as given; empty when the cluster is discovered.
    pub initial_cluster: String,
    /// Whether the member bootstraps a new cluster or joins an existing one.
    pub initial_cluster_state: InitialClusterState,
    /// The token that is hashed into the member ids, and through them the cluster id.
    pub initial_cluster_token: String,
    /// Where clients reach this member; sorted.
    pub advertise_client_urls: Vec<Url>,
    /// Whether membership changes that would lose the quorum are refused.
    pub strict_reconfig_check: bool,
    /// Whether raft's pre-vote phase is enabled.
    pub pre_vote: bool,
    /// The retention as given; see [`Clustering::auto_compaction`].
    pub auto_compaction_retention: String,
    /// Whether the retention is a time or a number of revisions.
    pub auto_compaction_mode: AutoCompactionMode,
    /// Always write-only: etcd ignores the flag.
    pub v2_deprecation: V2Deprecation,
}

/// Whether a member bootstraps a new cluster or joins an existing one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum InitialClusterState {
    /// All members of the initial cluster start for the first time.
    New,
    /// This member joins a running cluster.
    Existing,
}

/// The unit of the auto-compaction retention.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum AutoCompactionMode {
    /// The retention is a duration.
    Periodic,
    /// The retention is a number of revisions.
    Revision,
}

/// The deprecation stage of the v2 store. Only one stage is supported.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum V2Deprecation {
    /// The v2 store is written but never read.
    WriteOnly,
}

/// How much history automatic compaction keeps.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AutoCompaction {
    /// Auto-compaction is disabled.
    Off,
    /// Everything younger than this is kept.
    Periodic(Duration),
    /// This many revisions are kept.
    Revisions(i64),
}

impl Clustering {
    /// How much history automatic compaction keeps: mode and retention together.
    ///
    /// An integer retention is a number of hours or revisions. Any other retention is a duration;
    /// in revision mode its nanoseconds are taken as revisions. The error is etcd's message; it
    /// cannot occur in a loaded configuration.
    pub fn auto_compaction(&self) -> Result<AutoCompaction, String> {
        auto_compaction(self.auto_compaction_mode, &self.auto_compaction_retention)
    }
}

/// See [`Clustering::auto_compaction`].
pub(crate) fn auto_compaction(
    mode: AutoCompactionMode,
    retention: &str,
) -> Result<AutoCompaction, String> {
    const HOUR_NANOS: i64 = 3_600_000_000_000;
    let integer = retention.parse::<i64>().ok().filter(|number| *number >= 0);
    let number = match (integer, mode) {
        (Some(hours), AutoCompactionMode::Periodic) => hours.saturating_mul(HOUR_NANOS),
        (Some(revisions), AutoCompactionMode::Revision) => revisions,
        (None, _) => duration::parse(retention)
            .map_err(|reason| format!("error parsing CompactionRetention: {reason}"))?,
    };
    Ok(match mode {
        _ if number <= 0 => AutoCompaction::Off,
        AutoCompactionMode::Periodic => AutoCompaction::Periodic(duration::from_nanos(number)),
        AutoCompactionMode::Revision => AutoCompaction::Revisions(number),
    })
}

pub(crate) const FLAGS: &[Flag] = &[
    Flag::new(
        "initial-advertise-peer-urls",
        Kind::Urls,
        DEFAULT_PEER_URL,
        "URLs at which the other members reach this one.",
    ),
    Flag::new(
        "initial-cluster",
        Kind::Text,
        DEFAULT_INITIAL_CLUSTER,
        "Initial members as name=url, including this one, separated by commas.",
    ),
    Flag::new(
        "initial-cluster-state",
        Kind::Choice(&["new", "existing"]),
        "new",
        "'new' to bootstrap a cluster, 'existing' to join one; ignored once there is data.",
    ),
    Flag::new(
        "initial-cluster-token",
        Kind::Text,
        "etcd-cluster",
        "Token of the cluster, the same on all members; keeps clusters apart.",
    ),
    Flag::new(
        "advertise-client-urls",
        Kind::Urls,
        DEFAULT_CLIENT_URL,
        "URLs at which clients reach this member; needed with --listen-client-urls.",
    ),
    Flag::new(
        "strict-reconfig-check",
        Kind::Bool,
        "true",
        "Refuse membership changes that would lose the quorum.",
    ),
    Flag::new("pre-vote", Kind::Bool, "true", "Ask for votes before raising the term."),
    Flag::new(
        "auto-compaction-retention",
        Kind::Text,
        "0",
        "History to keep: hours or a duration (periodic), revisions (revision); 0 keeps all.",
    ),
    Flag::new(
        "auto-compaction-mode",
        Kind::Text,
        "periodic",
        "Unit of the retention: 'periodic' or 'revision'.",
    ),
    Flag::new(
        "v2-deprecation",
        Kind::QuotedChoice(&[
            "write-only",
            "write-only-skip-check",
            "write-only-drop-data",
            "gone",
        ]),
        "write-only",
        "Without effect: always 'write-only'. Deprecated.",
    ),
];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_retention_counts_hours_revisions_or_a_duration() {
        use AutoCompactionMode::{Periodic, Revision};
        for (mode, retention, kept) in [
            (Periodic, "0", AutoCompaction::Off),
            (Periodic, "2", AutoCompaction::Periodic(Duration::from_secs(7200))),
            (Periodic, "90s", AutoCompaction::Periodic(Duration::from_secs(90))),
            (Revision, "1000", AutoCompaction::Revisions(1000)),
            (Revision, "1us", AutoCompaction::Revisions(1000)),
            (Revision, "0", AutoCompaction::Off),
        ] {
            assert_eq!(auto_compaction(mode, retention), Ok(kept), "{retention}");
        }
    }

    #[test]
    fn any_other_retention_is_an_error() {
        assert_eq!(
            auto_compaction(AutoCompactionMode::Periodic, "-1"),
            Err("error parsing CompactionRetention: time: missing unit in duration \"-1\""
                .to_owned())
        );
    }
}
