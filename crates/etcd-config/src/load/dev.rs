//! The settings of `--dev`: a throwaway cluster of one, which has no tie to real data or a real cluster.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use figment::value::Value;

use crate::diagnostic::{Diagnostic, Location};
use crate::sections::process::CONFIG_FILE;
use crate::settings::{Assignment, Rules, Settings};
use crate::sources::command_line;
use crate::sources::variables::Variables;
use crate::url::{Address, Url};
use crate::warning::Warning;

const FREE_PORT: &str = "http://127.0.0.1:0";
/// The flags that name data or other members. So do all that begin with `discovery`.
const REFUSED: [&str; 7] = [
    CONFIG_FILE,
    "data-dir",
    "wal-dir",
    "initial-cluster",
    "initial-cluster-state",
    "initial-advertise-peer-urls",
    "listen-peer-urls",
];

/// Layers the flags over the defaults of a throwaway member.
pub(super) fn settings(mut arguments: Vec<Assignment>) -> Result<Settings, Vec<Diagnostic>> {
    let names = command_line::names(&arguments).into_iter();
    let refused = names.filter(|name| REFUSED.contains(name) || name.starts_with("discovery"));
    let diagnostics = Vec::from_iter(refused.map(|name| {
        let message = format!("--dev runs alone on temporary data, so it takes no --{name}");
        Diagnostic::new(Location::Flag(name.to_owned()), message, "leave one of them out")
    }));
    if !diagnostics.is_empty() {
        return Err(diagnostics);
    }
    // An empty list of URLs stands for the default.
    arguments.retain(|given| given.value.is_some());
    let mut settings = Settings::new(vec![arguments], None, Rules::Flags);
    if settings.is_given("advertise-client-urls") && !settings.is_given("listen-client-urls") {
        let message = "--dev listens on a free port, to which this URL does not lead";
        let advice = "give --listen-client-urls too";
        return Err(vec![settings.diagnostic("advertise-client-urls", message, advice)]);
    }
    if settings.text("name").is_empty() || !settings.is_given("name") {
        settings.replace("name", "dev");
    }
    settings.replace("initial-cluster", format!("{}={FREE_PORT}", settings.text("name")));
    settings.replace("data-dir", "dev.etcd");
    for name in ["listen-peer-urls", "initial-advertise-peer-urls", "listen-client-urls"] {
        or_default(&mut settings, name, vec![FREE_PORT]);
    }
    let listener = settings.urls("listen-client-urls").remove(0);
    or_default(&mut settings, "advertise-client-urls", vec![dialable(listener).to_string()]);
    // A new member listens for two heartbeats before it leads.
    or_default(&mut settings, "heartbeat-interval", 10_u64);
    if settings.texts("log-outputs").iter().any(|it| it == "stdout") {
        let message = "--dev prints its URL on standard output, so the log cannot go there";
        return Err(vec![settings.diagnostic("log-outputs", message, "give stderr or a file")]);
    }
    // No later run reads the data.
    or_default(&mut settings, "unsafe-no-fsync", true);
    Ok(settings)
}

/// The notice that no variable is read. A shell may have those of a real member, whose log, backup and URLs a test
/// must not get.
pub(super) fn ignored(variables: &Variables) -> Option<Warning> {
    let names = Vec::from_iter(variables.names()).join(",");
    (!names.is_empty()).then(|| Warning::warn("--dev reads no variables").with("ignored", names))
}

fn or_default(settings: &mut Settings, name: &str, value: impl Into<Value>) {
    if !settings.is_given(name) {
        settings.replace(name, value);
    }
}

/// Replaces a wildcard address by the loopback address.
fn dialable(url: Url) -> Url {
    let Address::Tcp { host, port } = url.address() else { return url };
    match host.parse() {
        Ok(IpAddr::V4(Ipv4Addr::UNSPECIFIED)) => url.at(Ipv4Addr::LOCALHOST.into(), *port),
        Ok(IpAddr::V6(Ipv6Addr::UNSPECIFIED)) => url.at(Ipv6Addr::LOCALHOST.into(), *port),
        _ => url,
    }
}
