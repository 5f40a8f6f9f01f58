//! Where a proxy listens, and where its members are.

use std::net::SocketAddr;

use etcd_cli::{Kind, ParsedArgs};

use crate::config::Error;
use crate::config::flag_set::{Definition, FlagSet};

/// The flags that both proxies have.
#[derive(Debug)]
#[non_exhaustive]
pub struct Addresses {
    /// `--listen-addr`.
    pub listen_addr: String,
    endpoints: Vec<String>,
    discovery_srv: String,
    discovery_srv_name: String,
    /// `--insecure-discovery`.
    pub insecure_discovery: bool,
}

const FLAGS: &[Definition] = &[
    ("listen-addr", Kind::Text, "127.0.0.1:23790", "listen address"),
    ("endpoints", Kind::List, "127.0.0.1:2379", "comma separated etcd cluster endpoints"),
    (
        "discovery-srv",
        Kind::Text,
        "",
        "domain name to query for SRV records describing cluster endpoints",
    ),
    ("discovery-srv-name", Kind::Text, "", "service name to query when using DNS discovery"),
    ("insecure-discovery", Kind::Bool, "false", "accept insecure SRV records"),
];

impl FlagSet for Addresses {
    fn definitions() -> Vec<Definition> {
        FLAGS.to_vec()
    }

    fn read(args: &ParsedArgs) -> Result<Addresses, String> {
        Ok(Addresses {
            listen_addr: args.text("listen-addr"),
            endpoints: args.list("endpoints"),
            discovery_srv: args.text("discovery-srv"),
            discovery_srv_name: args.text("discovery-srv-name"),
            insecure_discovery: args.is_true("insecure-discovery"),
        })
    }
}

/// The client address of a member.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Endpoint {
    /// A URL, or only `host:port`.
    pub url: String,
    /// Endpoints with the lowest priority are used first (RFC 2782).
    pub priority: u16,
    /// The share of connections among the endpoints of one priority.
    pub weight: u16,
}

impl Endpoint {
    /// The endpoint without its scheme.
    pub fn host_and_port(&self) -> &str {
        self.url.split_once("://").map_or(&self.url, |(_, rest)| rest)
    }
}

impl Addresses {
    /// The acceptable endpoints in the SRV records of `--discovery-srv`; none without that flag.
    ///
    /// # Errors
    /// [`Error::Discovery`] if neither service has records.
    pub async fn discover(&self) -> Result<Vec<Endpoint>, Error> {
        if self.discovery_srv.is_empty() {
            return Ok(Vec::new());
        }
        let records = etcd_srv::clients(&self.discovery_srv, &self.discovery_srv_name).await;
        let mut endpoints = Vec::new();
        for record in records.map_err(|error| Error::Discovery(error.to_string()))? {
            let endpoint =
                Endpoint { url: record.url(), priority: record.priority, weight: record.weight };
            if record.scheme == "https" || self.insecure_discovery {
                endpoints.push(endpoint);
            } else {
                let error = format!("{:?} is insecure", endpoint.url);
                tracing::warn!(error, "failed to validate discovered endpoints");
            }
        }
        let urls: Vec<&str> = endpoints.iter().map(|endpoint| &*endpoint.url).collect();
        tracing::info!(endpoints = urls.join(","), "discovered cluster from SRV");
        Ok(endpoints)
    }

    /// The endpoints to use: the discovered ones, or else those of `--endpoints`.
    ///
    /// # Errors
    /// There is none, or one is the proxy itself.
    pub fn endpoints(&self, discovered: Vec<Endpoint>) -> Result<Vec<Endpoint>, Error> {
        let mut endpoints = discovered;
        if endpoints.is_empty() {
            let urls = self.endpoints.iter().map(|url| url.trim_end_matches('/').to_owned());
            let urls = urls.filter(|url| !url.is_empty());
            endpoints.extend(urls.map(|url| Endpoint { url, priority: 0, weight: 0 }));
        }
        if endpoints.is_empty() {
            return Err(Error::Flags("no endpoints found".to_owned()));
        }
        let own = resolve_listen_address(&self.listen_addr)?;
        for endpoint in endpoints.iter().map(Endpoint::host_and_port) {
            // A name that does not resolve now may belong to a member that starts later.
            let mut addresses = etcd_srv::resolve(endpoint).into_iter().flatten();
            if let Some(address) = addresses.find(|address| reaches(*address, own)) {
                return Err(Error::Flags(format!(
                    "SRV or endpoint ({endpoint}->{address}) should not resolve to the gateway \
                     listen addr ({})",
                    self.listen_addr
                )));
            }
        }
        Ok(endpoints)
    }
}

/// Resolves `host:port` as Go does for a listener: no host means all addresses, and IPv4 comes first.
///
/// # Errors
/// The text is malformed, or the host has no address.
pub fn resolve_listen_address(text: &str) -> Result<SocketAddr, Error> {
    let host = if text.starts_with(':') { "0.0.0.0" } else { "" };
    let addresses = etcd_srv::resolve(&format!("{host}{text}")).into_iter().flatten();
    let address = addresses.min_by_key(SocketAddr::is_ipv6);
    address.ok_or_else(|| Error::Flags(format!("failed to validate listen address: {text}")))
}

/// Whether a connection to `address` is certain to arrive at a listener.
fn reaches(address: SocketAddr, listener: SocketAddr) -> bool {
    let is_covered = listener.ip().is_unspecified() && address.ip().is_loopback();
    address == listener || is_covered && address.port() == listener.port()
}
