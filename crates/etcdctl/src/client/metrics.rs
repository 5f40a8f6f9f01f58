//! Reads the metrics of a member.

use etcd_cli::Failure;

use super::config::Config;
use crate::Result;

/// The text of `/metrics`.
#[derive(Clone, Default)]
pub(crate) struct Metrics(pub(crate) String);

impl Metrics {
    pub(crate) async fn fetch(config: &Config, endpoint: &str) -> Result<Metrics> {
        Ok(Metrics::fetch_dated(config, endpoint).await?.0)
    }

    /// Also returns the response's `Date` in Unix time.
    pub(crate) async fn fetch_dated(
        config: &Config,
        endpoint: &str,
    ) -> Result<(Metrics, Option<i64>)> {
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
    pub(crate) fn series(&self, name: &str) -> impl Iterator<Item = (&str, f64)> {
        self.0.lines().filter_map(move |line| {
            let rest = line.strip_prefix(name).filter(|rest| rest.starts_with(['{', ' ']))?;
            let (labels, value) = rest.rsplit_once(' ')?;
            Some((labels, value.parse().ok()?))
        })
    }

    /// The member that has reported them.
    pub(crate) fn member_id(&self) -> Option<u64> {
        u64::from_str_radix(label(self.series("etcd_server_id").next()?.0, "server_id")?, 16).ok()
    }

    /// The value of the series of a metric whose label `name` has this id.
    pub(crate) fn of_peer(&self, metric: &str, name: &str, id: u64) -> Option<f64> {
        let id = format!("{id:x}");
        Some(self.series(metric).find(|(labels, _)| label(labels, name) == Some(&id))?.1)
    }

    /// The sum of the series of a metric, if there are any.
    pub(crate) fn total(&self, name: &str) -> Option<f64> {
        self.series(name).map(|(_, value)| value).reduce(|sum, value| sum + value)
    }
}

/// The value of one of the labels of a series. It must not contain a comma.
pub(crate) fn label<'l>(labels: &'l str, name: &str) -> Option<&'l str> {
    labels
        .split(['{', ',', '}'])
        .find_map(|pair| pair.strip_prefix(name)?.strip_prefix("=\"")?.strip_suffix('"'))
}
