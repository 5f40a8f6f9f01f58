//! How a client reaches its endpoints.

use std::time::Duration;

use etcd_cli::Failure;
use etcd_transport::{DialOptions, Dialer, Proxies, Tls};

use crate::Result;

/// The limit of one attempt to connect, as in gRPC for Go.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(20);
/// gRPC for Go never pings more often, and servers disconnect clients that do.
const MIN_PING_INTERVAL: Duration = Duration::from_secs(10);
/// Stands for no pings, which the dialer cannot switch off.
const NEVER: Duration = Duration::from_secs(365 * 24 * 3600);

/// The endpoints, and how to call them.
#[derive(Clone, Default)]
pub struct Config {
    /// URLs, or hosts with ports.
    pub endpoints: Vec<String>,
    /// If it is set, endpoints without a scheme use TLS.
    pub tls: Option<Tls>,
    /// Who logs in.
    pub credentials: Credentials,
    /// Limits the first authentication.
    pub dial_timeout: Option<Duration>,
    /// The limit of [`Client::timed`](crate::Client::timed).
    pub command_timeout: Duration,
    /// The time between pings; `None` for no pings.
    pub keepalive_time: Option<Duration>,
    /// How long the answer to a ping may take.
    pub keepalive_timeout: Option<Duration>,
    /// By default 2 MiB.
    pub max_request_bytes: Option<usize>,
    /// By default 2 GiB.
    pub max_response_bytes: Option<usize>,
}

/// Who calls, beside the name in a certificate.
#[derive(Clone, Default)]
pub enum Credentials {
    /// Nobody logs in.
    #[default]
    None,
    /// A user logs in.
    Password {
        /// The user.
        name: String,
        /// Its password.
        password: String,
    },
    /// A token from an earlier login.
    Token(String),
}

impl Config {
    /// The same configuration for one endpoint.
    pub fn only(&self, endpoint: &str) -> Config {
        Config { endpoints: vec![endpoint.to_owned()], ..self.clone() }
    }

    /// The endpoints as URLs. If the first one uses TLS, all do, as in etcd's client.
    pub(crate) fn urls(&self) -> Vec<String> {
        let uses_tls = |endpoint: &String| match split_scheme(endpoint).0.as_str() {
            "https" | "unixs" => true,
            "http" => false,
            _ => self.tls.is_some(),
        };
        let all_use_tls = self.endpoints.first().is_some_and(uses_tls);
        let url = |endpoint: &String| {
            let secure = if all_use_tls || uses_tls(endpoint) { "s" } else { "" };
            let (scheme, rest) = split_scheme(endpoint);
            if scheme.starts_with("unix") {
                return format!("unix{secure}://{rest}");
            }
            let address = rest.split('/').next().unwrap_or_default();
            let host = if address.starts_with(':') { "localhost" } else { "" };
            format!("http{secure}://{host}{address}")
        };
        self.endpoints.iter().map(url).collect()
    }

    pub(crate) fn has_tls_endpoint(&self) -> bool {
        self.urls().iter().any(|url| split_scheme(url).0.ends_with('s'))
    }

    /// Loads the TLS files, and returns a dialer for the endpoints.
    pub fn dialer(&self) -> Result<Dialer> {
        self.dialer_within(CONNECT_TIMEOUT)
    }

    pub(crate) fn dialer_within(&self, connect_timeout: Duration) -> Result<Dialer> {
        let tls = self.tls.clone().unwrap_or_default();
        if tls.cert_file.is_some() == tls.key_file.is_some() {
            // Gives Go's message for the most common mistake.
            for file in [&tls.cert_file, &tls.key_file, &tls.trusted_ca_file].into_iter().flatten()
            {
                std::fs::metadata(file).map_err(|error| {
                    Failure::bad_arguments(Failure::io("open", file, &error).message)
                })?;
            }
        }
        let needs_tls = self.tls.is_some() || self.has_tls_endpoint();
        let dialer = Dialer::new(DialOptions {
            tls: needs_tls.then(|| tls.client()).transpose().map_err(Failure::bad_arguments)?,
            connect_timeout,
            keepalive_interval: self.keepalive_time.unwrap_or(NEVER).max(MIN_PING_INTERVAL),
            keepalive_timeout: self.keepalive_timeout.unwrap_or(CONNECT_TIMEOUT),
            ..DialOptions::default()
        });
        Ok(dialer.with_proxies(Proxies::from_env().for_grpc()).with_socket_names())
    }
}

/// Returns the scheme in lowercase, which is empty unless it is a known one, and the rest.
fn split_scheme(endpoint: &str) -> (String, &str) {
    let (scheme, rest) = endpoint.split_once(':').unwrap_or_default();
    let scheme = scheme.to_lowercase();
    match (scheme.as_str(), rest.strip_prefix("//")) {
        ("http" | "https" | "unix" | "unixs", Some(rest)) => (scheme, rest),
        ("unix" | "unixs", None) => (scheme, rest),
        _ => (String::new(), endpoint),
    }
}
