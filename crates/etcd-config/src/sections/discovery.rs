//! Section Discovery: finding the initial members through a discovery service or DNS.

use std::fmt;
use std::path::PathBuf;
use std::time::Duration;

use serde::{Deserialize, Serialize, Serializer};

use crate::field;
use crate::flag::Flag;
use crate::flag::kind::Kind;

/// The settings for finding the initial members through a discovery service or DNS.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub struct Discovery {
    /// The token of the cluster at the discovery service; empty: no discovery service.
    pub discovery_token: String,
    /// The discovery service's endpoints; empty: no discovery service.
    pub discovery_endpoints: Vec<String>,
    /// The timeout for connecting to the discovery service.
    #[serde(with = "field::nanos")]
    pub discovery_dial_timeout: Duration,
    /// The timeout of a discovery request.
    #[serde(with = "field::nanos")]
    pub discovery_request_timeout: Duration,
    /// The interval of keepalive pings.
    #[serde(with = "field::nanos")]
    pub discovery_keepalive_time: Duration,
    /// The timeout of a keepalive ping.
    #[serde(with = "field::nanos")]
    pub discovery_keepalive_timeout: Duration,
    /// Whether to connect without TLS.
    pub discovery_insecure_transport: bool,
    /// Whether to skip the verification of the service's certificate.
    pub discovery_insecure_skip_tls_verify: bool,
    /// The client certificate for the discovery service.
    #[serde(deserialize_with = "field::optional_path")]
    pub discovery_cert: Option<PathBuf>,
    /// The certificate's key.
    #[serde(deserialize_with = "field::optional_path")]
    pub discovery_key: Option<PathBuf>,
    /// The CA that verifies the service's certificate.
    #[serde(deserialize_with = "field::optional_path")]
    pub discovery_cacert: Option<PathBuf>,
    /// The user name. A `:password` suffix is moved to `discovery_password` if that is empty.
    #[serde(serialize_with = "user_without_password")]
    pub discovery_user: String,
    /// The user's password.
    pub discovery_password: Secret,
    /// What happens when discovery fails; always exit.
    pub discovery_fallback: DiscoveryFallback,
    /// The DNS domain whose SRV records name the members; empty: no DNS discovery.
    pub discovery_srv: String,
    /// The suffix of the SRV records' service name.
    pub discovery_srv_name: String,
}

/// The action when discovery fails. Only one is supported.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum DiscoveryFallback {
    /// The process exits.
    Exit,
}

/// The placeholder for a password.
const REDACTED: &str = "***";

/// A string that is redacted in debug output and when serialized.
#[derive(Clone, Default, PartialEq, Eq, Deserialize)]
#[serde(transparent)]
pub struct Secret(pub String);

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.redact())
    }
}

impl Serialize for Secret {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(self.redact())
    }
}

impl Secret {
    fn redact(&self) -> &'static str {
        if self.0.is_empty() { "" } else { REDACTED }
    }
}

/// Returns a flag's value with any password or prefix of keys redacted.
pub(crate) fn redact(flag: &str, value: &str) -> String {
    match (flag, value.split_once(':')) {
        ("discovery-password" | "audit-prefixes", _) => {
            Secret(value.to_owned()).redact().to_owned()
        }
        ("discovery-user", Some((name, _))) => format!("{name}:{REDACTED}"),
        _ => value.to_owned(),
    }
}

/// Redacts a `:password` suffix, which remains in the user name if `--discovery-password` is also
/// set.
fn user_without_password<S: Serializer>(user: &str, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_str(&redact("discovery-user", user))
}

const fn client(
    name: &'static str,
    kind: Kind,
    default: &'static str,
    yaml: &'static str,
    help: &'static str,
) -> Flag {
    Flag::new(name, kind, default, help).in_yaml(yaml)
}

pub(crate) const FLAGS: &[Flag] = &[
    client(
        "discovery-token",
        Kind::Text,
        "",
        "discovery-config.token",
        "Token of this cluster at the discovery service.",
    ),
    client(
        "discovery-endpoints",
        Kind::Set,
        "",
        "discovery-config.client.endpoints",
        "gRPC endpoints of the discovery service, separated by commas.",
    ),
    client(
        "discovery-dial-timeout",
        Kind::Duration,
        "2s",
        "discovery-config.client.dial-timeout",
        "Timeout for connecting to the discovery service.",
    ),
    client(
        "discovery-request-timeout",
        Kind::Duration,
        "5s",
        "discovery-config.client.request-timeout",
        "Timeout of a request to the discovery service.",
    ),
    client(
        "discovery-keepalive-time",
        Kind::Duration,
        "2s",
        "discovery-config.client.keepalive-time",
        "Time between pings to the discovery service.",
    ),
    client(
        "discovery-keepalive-timeout",
        Kind::Duration,
        "6s",
        "discovery-config.client.keepalive-timeout",
        "Timeout of a ping to the discovery service.",
    ),
    client(
        "discovery-insecure-transport",
        Kind::Bool,
        "true",
        "discovery-config.client.secure.insecure-transport",
        "Connect to the discovery service without TLS.",
    ),
    client(
        "discovery-insecure-skip-tls-verify",
        Kind::Bool,
        "false",
        "discovery-config.client.secure.insecure-skip-tls-verify",
        "Do not verify the discovery service's certificate; for tests only.",
    ),
    client(
        "discovery-cert",
        Kind::Text,
        "",
        "discovery-config.client.secure.cert",
        "Client certificate for the discovery service.",
    ),
    client(
        "discovery-key",
        Kind::Text,
        "",
        "discovery-config.client.secure.key",
        "Key of that certificate.",
    ),
    client(
        "discovery-cacert",
        Kind::Text,
        "",
        "discovery-config.client.secure.cacert",
        "CA that the discovery service's certificate is verified with.",
    ),
    client(
        "discovery-user",
        Kind::Text,
        "",
        "discovery-config.client.auth.username",
        "User at the discovery service: name or name:password.",
    ),
    client(
        "discovery-password",
        Kind::Text,
        "",
        "discovery-config.client.auth.password",
        "Password of that user, unless --discovery-user includes it.",
    ),
    Flag::new(
        "discovery-fallback",
        Kind::Choice(&["exit", "proxy"]),
        "exit",
        "What to do when discovery fails; only 'exit' is supported.",
    )
    .not_in_yaml(),
    Flag::new("discovery-srv", Kind::Text, "", "DNS domain whose SRV records name the members."),
    Flag::new("discovery-srv-name", Kind::Text, "", "Suffix of the SRV records' service name."),
];
