//! The flag `--metrics-urls`: where each member serves `/metrics`.

use etcd_cli::{Flag, Kind};

/// Entries `NAME=URL` for single members, or a URL for all others.
pub(crate) struct MetricsUrls(pub(crate) Vec<String>);

impl MetricsUrls {
    pub(crate) const FLAG: Flag = Flag::new(
        "metrics-urls",
        Kind::List,
        "",
        "where /metrics is: http://:2381 for that port of each member, or NAME=URL",
    );

    /// The URL for a member. One without a host gets that of the member's client URL.
    pub(crate) fn of(&self, name: &str, client_url: &str) -> String {
        let own = self.0.iter().find_map(|entry| entry.strip_prefix(name)?.strip_prefix('='));
        let common = self.0.iter().map(String::as_str).find(|entry| !entry.contains('='));
        let url = own.or(common).unwrap_or(client_url);
        let address = client_url.rsplit("://").next().unwrap_or_default();
        let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
        match url.starts_with(':') {
            true => format!("http://{host}{url}"),
            false => url.replacen("://:", &format!("://{host}:"), 1),
        }
    }
}
