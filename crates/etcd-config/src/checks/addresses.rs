//! Checks of the listen URLs and the advertised URLs.

use std::net::IpAddr;

use etcd_input::quote;

use crate::diagnostic::Diagnostic;
use crate::sections::process::DEV;
use crate::settings::Settings;
use crate::url::{self, Address, Url};

/// The flags with URLs to listen on, in the order in which etcd checks them.
const LISTENERS: &[&str] =
    &["listen-peer-urls", "listen-client-urls", "listen-client-http-urls", "listen-metrics-urls"];

/// A listen URL needs an IP address or `localhost`, not a host name.
pub(super) fn bindable(settings: &Settings, diagnostics: &mut Vec<Diagnostic>) {
    for name in LISTENERS {
        for url in settings.urls(name).iter().filter(|url| !is_bindable(url)) {
            let message = format!("expected IP in URL for binding ({url})");
            let advice = "write an IP address, 0.0.0.0 for all of them, or localhost";
            diagnostics.push(settings.diagnostic(name, message, advice));
        }
    }
}

/// An advertised URL needs a host.
pub(super) fn reachable(settings: &Settings, diagnostics: &mut Vec<Diagnostic>) {
    let forms = [
        ("initial-advertise-peer-urls", r#"must be "host:port""#),
        (
            "advertise-client-urls",
            "must be in the format \"host:port\", \"unix:/path/to/socket\" or \
             \"unixs:/path/to/socket\"",
        ),
    ];
    for (name, form) in forms {
        let urls = settings.urls(name);
        for url in urls.iter().filter(|url| is_hostless(url)) {
            let all = url::join(&urls);
            let message = format!("--{name} {} {form} (unexpected empty host ({url}))", quote(all));
            let advice = "name the host at which others reach this member";
            diagnostics.push(settings.diagnostic(name, message, advice));
        }
    }
}

/// `--listen-client-urls` requires `--advertise-client-urls`, except in a YAML file and with `--dev`.
pub(super) fn advertised(settings: &Settings, diagnostics: &mut Vec<Diagnostic>) {
    let missing =
        settings.is_given("listen-client-urls") && !settings.is_given("advertise-client-urls");
    if settings.has_flag_rules() && missing && !settings.is_on(DEV) {
        let message = "--advertise-client-urls is required when --listen-client-urls is set \
                       explicitly";
        let advice = "set it to the URLs at which clients reach this member";
        diagnostics.push(settings.diagnostic("listen-client-urls", message, advice));
    }
}

/// The gRPC listeners and the HTTP-only listeners must not share an address.
pub(super) fn distinct(settings: &Settings, diagnostics: &mut Vec<Diagnostic>) {
    let name = "listen-client-http-urls";
    let client_urls = settings.urls("listen-client-urls");
    for url in settings.urls(name) {
        if client_urls.iter().any(|client_url| client_url.address() == url.address()) {
            let message =
                format!("cannot bind both --listen-client-urls and --{name} on the same url {url}");
            diagnostics.push(settings.diagnostic(name, message, "give each its own port"));
        }
    }
}

fn is_bindable(url: &Url) -> bool {
    match url.address() {
        Address::Tcp { host, .. } => host == "localhost" || host.parse::<IpAddr>().is_ok(),
        Address::Unix(_) => true,
    }
}

fn is_hostless(url: &Url) -> bool {
    matches!(url.address(), Address::Tcp { host, .. } if host.is_empty())
}
