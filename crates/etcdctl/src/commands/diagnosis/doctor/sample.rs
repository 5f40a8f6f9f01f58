//! One look at a member: its status and its metrics.

use std::time::{Duration, UNIX_EPOCH};

use etcd_cli::Failure;
use etcd_client_core::Client;
use etcd_client_core::metrics::{Metrics, label};
use etcd_proto::etcdserverpb::{StatusRequest, StatusResponse};

/// A status needs a login, and so perhaps a quorum. Metrics need neither, so they stand in for it.
#[derive(Clone, Default)]
pub(super) struct Sample {
    pub(super) status: Option<StatusResponse>,
    pub(super) metrics: Metrics,
    /// Why the status is missing, or else the metrics.
    pub(super) error: Option<String>,
    /// The least and the most seconds by which its clock is ahead of this machine's.
    pub(super) clock: Option<(f64, f64)>,
}

impl Sample {
    /// `limit` is the time for the status.
    pub(super) async fn take(
        client: &Client,
        urls: &[String],
        metrics_url: &str,
        limit: Duration,
    ) -> Sample {
        let status = async {
            Ok::<_, Failure>(client.at(urls)?.within(limit).call(StatusRequest {}).await?)
        };
        let metrics =
            async { (now(), Metrics::fetch_dated(&client.config, metrics_url).await, now()) };
        let (status, (sent, metrics, received)) = tokio::join!(status, metrics);
        let error = status.as_ref().err().or(metrics.as_ref().err()).map(|it| it.message.clone());
        let (metrics, date) = metrics.unwrap_or_default();
        let exact = metrics.total("etcd_member_time_seconds").map(|time| (time, time));
        let time = exact.or(date.map(|date| (date as f64, date as f64 + 1.0)));
        let clock = time.map(|(earliest, latest)| (earliest - received, latest - sent));
        Sample { status: status.ok(), metrics, error, clock }
    }

    /// Drops what another member than `id` has answered.
    pub(super) fn of(self, id: u64) -> Sample {
        let error = |other| Some(format!("member {other:x} answers at its URL"));
        match [self.id(), self.metrics.member_id()].map(|found| found.filter(|found| *found != id))
        {
            [Some(other), _] => Sample { error: error(other), ..Sample::default() },
            [_, Some(other)] => {
                Sample { status: self.status, error: error(other), ..Sample::default() }
            }
            _ => self,
        }
    }

    /// `None` if nothing has answered.
    pub(super) fn id(&self) -> Option<u64> {
        self.status
            .as_ref()
            .and_then(|it| Some(it.header?.member_id))
            .or_else(|| self.metrics.member_id())
    }

    pub(super) fn cluster_id(&self) -> Option<u64> {
        Some(self.status.as_ref()?.header?.cluster_id)
    }

    pub(super) fn leads(&self) -> bool {
        self.status.as_ref().is_some_and(|status| Some(status.leader) == self.id())
    }

    pub(super) fn has_leader(&self) -> bool {
        self.number(|status| status.leader, "etcd_server_has_leader") > Some(0)
    }

    pub(super) fn committed(&self) -> Option<u64> {
        self.number(|status| status.raft_index, "etcd_server_proposals_committed_total")
    }

    pub(super) fn applied(&self) -> Option<u64> {
        self.number(|status| status.raft_applied_index, "etcd_server_proposals_applied_total")
    }

    pub(super) fn revision(&self) -> Option<u64> {
        let of_status =
            |status: &StatusResponse| status.header.map_or(0, |it| it.revision.unsigned_abs());
        self.number(of_status, "etcd_debugging_mvcc_current_revision")
    }

    fn number(&self, field: fn(&StatusResponse) -> u64, metric: &str) -> Option<u64> {
        self.status.as_ref().map(field).or_else(|| Some(self.metrics.total(metric)? as u64))
    }

    pub(super) fn is_set(&self, metric: &str) -> bool {
        self.metrics.total(metric) > Some(0.0)
    }

    pub(super) fn label(&self, metric: &str, name: &str) -> Option<&str> {
        label(self.metrics.series(metric).next()?.0, name)
    }

    /// etcd's version, and this server's release if it has one.
    pub(super) fn version(&self) -> Option<String> {
        let version = &self.status.as_ref()?.version;
        let release = self.label("etcd_build_info", "version");
        Some(release.map_or_else(|| version.clone(), |release| format!("{version} ({release})")))
    }
}

/// This machine's clock in Unix time.
pub(super) fn now() -> f64 {
    UNIX_EPOCH.elapsed().unwrap_or_default().as_secs_f64()
}
