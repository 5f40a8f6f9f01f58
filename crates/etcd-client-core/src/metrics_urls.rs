//! The flag `--metrics-urls`: where each member serves `/metrics`.

use etcd_cli::{Flag, Kind};

/// Entries `NAME=URL` for single members, and plain URLs for all others.
pub struct MetricsUrls(pub Vec<String>);

impl MetricsUrls {
    /// The flag that takes them.
    pub const FLAG: Flag = Flag::new(
        "metrics-urls",
        Kind::List,
        "",
        "where /metrics is: http://:2381 for that port of each member, or NAME=URL",
    );

    /// The URL for a member. Of the plain URLs, it takes one with the host of its client URL, or else one without a
    /// host, or else the only one. So the caller must check which member answers there.
    pub fn of(&self, name: &str, client_url: &str) -> String {
        let host = host_of(client_url);
        let own = self.0.iter().find_map(|entry| entry.strip_prefix(name)?.strip_prefix('='));
        let plain = self.0.iter().map(String::as_str).filter(|entry| !entry.contains('='));
        let on = |host| plain.clone().find(|url| host_of(url) == host);
        let only = plain.clone().next().filter(|_| plain.clone().count() == 1);
        let url = own.or(on(host)).or(on("")).or(only).unwrap_or(client_url);
        match url.starts_with(':') {
            true => format!("http://{host}{url}"),
            false => url.replacen("://:", &format!("://{host}:"), 1),
        }
    }

    /// The URL for one of `all` endpoints, whose members are not known yet. If that URL fits another endpoint as well,
    /// it may have that one's metrics, so the endpoint itself is returned.
    pub fn of_endpoint(&self, endpoint: &str, all: &[String]) -> String {
        let url = self.of(endpoint, endpoint);
        let has_host = |endpoint| host_of(endpoint) == host_of(&url);
        let mut others = all.iter().filter(|it| *it != endpoint && self.of(it, it) == url);
        match others.any(|other| has_host(other) || !has_host(endpoint)) {
            true => endpoint.to_owned(),
            false => url,
        }
    }
}

fn host_of(url: &str) -> &str {
    let address = url.rsplit("://").next().unwrap_or_default();
    address.rsplit_once(':').map_or(address, |(host, _)| host)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of_endpoints<const N: usize>(flag: &str, endpoints: [&str; N]) -> [String; N] {
        let urls = MetricsUrls(flag.split(',').map(str::to_owned).collect());
        endpoints.map(|endpoint| urls.of_endpoint(endpoint, &endpoints.map(str::to_owned)))
    }

    #[test]
    fn each_endpoint_gets_the_url_of_its_host() {
        for flag in ["http://b:2381,http://a:2381", "http://a:2381,:2381", "http://:2381"] {
            let urls = of_endpoints(flag, ["https://a:2379", "b:2379"]);
            assert_eq!(urls, ["http://a:2381", "http://b:2381"], "{flag}");
        }
    }

    #[test]
    fn an_endpoint_gets_no_url_that_may_be_of_another_one() {
        assert_eq!(of_endpoints("a:2381", ["a:2379", "b:2379"]), ["a:2381", "b:2379"]);
        assert_eq!(of_endpoints("a:2381", ["a:2379", "a:3379"]), ["a:2379", "a:3379"]);
        assert_eq!(of_endpoints("a:2381,c:2381", ["b:2379"]), ["b:2379"]);
        assert_eq!(of_endpoints("localhost:2381", ["a:2379"]), ["localhost:2381"]);
    }
}
