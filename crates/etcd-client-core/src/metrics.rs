//! Reads the metrics of a member.

use etcd_cli::Failure;

use crate::Result;
use crate::config::Config;

/// The text of `/metrics`.
#[derive(Clone, Default)]
pub struct Metrics(pub String);

/// How many writes a member has. The order of the fields is the rule: a longer log counts only among equal commits,
/// since a later leader may have replaced its end.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Completeness {
    /// The last entry that it knows to be committed.
    pub committed_index: u64,
    /// The last entry of its log.
    pub last_index: u64,
}

impl Metrics {
    /// Asks an endpoint for them.
    pub async fn fetch(config: &Config, endpoint: &str) -> Result<Metrics> {
        Ok(Metrics::fetch_dated(config, endpoint).await?.0)
    }

    /// Also returns the response's `Date` in Unix time.
    pub async fn fetch_dated(config: &Config, endpoint: &str) -> Result<(Metrics, Option<i64>)> {
        let config = config.only(endpoint);
        let url = &config.urls()[0];
        let response = config.dialer()?.get(url, "/metrics", config.command_timeout).await?;
        if !response.status().is_success() {
            return Err(Failure::error(format!("{url}/metrics: {}", response.status())));
        }
        let date = response.headers().get(http::header::DATE).and_then(|date| {
            Some(chrono::DateTime::parse_from_rfc2822(date.to_str().ok()?).ok()?.timestamp())
        });
        Ok((Metrics(String::from_utf8_lossy(response.body()).into_owned()), date))
    }

    /// The labels and value of each series of a metric.
    pub fn series(&self, name: &str) -> impl Iterator<Item = (&str, f64)> {
        self.0.lines().filter_map(move |line| {
            let rest = line.strip_prefix(name).filter(|rest| rest.starts_with(['{', ' ']))?;
            let (labels, value) = rest.rsplit_once(' ')?;
            Some((labels, value.parse().ok()?))
        })
    }

    /// How many writes the member has.
    pub fn completeness(&self) -> Completeness {
        let index = |name| self.total(name).map_or(0, |index| index as u64);
        Completeness {
            committed_index: index("etcd_server_proposals_committed_total"),
            last_index: index("etcd_raft_log_last_index"),
        }
    }

    /// The member that has reported them.
    pub fn member_id(&self) -> Option<u64> {
        u64::from_str_radix(label(self.series("etcd_server_id").next()?.0, "server_id")?, 16).ok()
    }

    /// The value of the series of a metric whose label `name` has this id.
    pub fn of_peer(&self, metric: &str, name: &str, id: u64) -> Option<f64> {
        let id = format!("{id:x}");
        Some(self.series(metric).find(|(labels, _)| label(labels, name) == Some(&id))?.1)
    }

    /// The sum of the series of a metric, if there are any.
    pub fn total(&self, name: &str) -> Option<f64> {
        self.series(name).map(|(_, value)| value).reduce(|sum, value| sum + value)
    }
}

/// The value of one of the labels of a series. It must not contain a comma.
pub fn label<'l>(labels: &'l str, name: &str) -> Option<&'l str> {
    labels
        .split(['{', ',', '}'])
        .find_map(|pair| pair.strip_prefix(name)?.strip_prefix("=\"")?.strip_suffix('"'))
}
