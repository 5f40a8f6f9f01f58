//! Collects warnings about settings that are valid but may be unintended.

use crate::config::ServerConfig;
use crate::flag::kind::Kind;
use crate::flag_table;
use crate::sections::tls::TlsSettings;
use crate::settings::Settings;
use crate::url::{Scheme, Url};
use crate::warning::Warning;
use crate::without_effect::{GATES_WITHOUT_EFFECT, NoEffect, WITHOUT_EFFECT, find};

/// A larger `--max-request-bytes` causes a warning.
const LARGE_REQUEST_BYTES: u64 = 10 * 1024 * 1024;
/// A larger `--quota-backend-bytes` causes a warning. It is the largest one in the manual's sizing table.
const LARGE_QUOTA_BYTES: i64 = 48 * 1024 * 1024 * 1024;

/// The deprecated flags, with etcd's messages.
const DEPRECATED: [(&str, &str); 2] = [
    ("max-snapshots", "--max-snapshots is deprecated in 3.6 and will be decommissioned in 3.8."),
    (
        "v2-deprecation",
        "--v2-deprecation is deprecated and scheduled for removal in v3.8. The default value is \
         enforced, ignoring user input.",
    ),
];

/// All warnings about a configuration.
pub(crate) fn collect(settings: &Settings, config: &ServerConfig) -> Vec<Warning> {
    let mut warnings = Vec::new();
    flags(settings, &mut warnings);
    member(config, &mut warnings);
    schemes(config, &mut warnings);
    features(config, &mut warnings);
    warnings
}

/// The notice that a configuration file overrides flags and variables.
pub(crate) fn file_overrides(settings: &Settings, ignored: &[String]) -> Warning {
    let message = "loaded the configuration file; etcd's other flags and variables are ignored";
    let path = settings.file_path();
    let warning = Warning::info(message).with("path", path);
    if ignored.is_empty() { warning } else { warning.with("ignored", ignored.join(",")) }
}

fn flags(settings: &Settings, warnings: &mut Vec<Warning>) {
    for (name, message) in DEPRECATED {
        if settings.is_given(name) {
            warnings.push(Warning::warn(message));
        }
    }
    for name in settings.given() {
        if flag_table::find(name).is_some_and(|flag| flag.kind == Kind::Ignored) {
            let warning = Warning::warn("flag is no longer supported and has no effect");
            warnings.push(warning.with("flag", name));
        }
    }
    let without_effect = settings.given().filter(|name| settings.is_changed(name));
    let without_effect: Vec<&NoEffect> =
        without_effect.filter_map(|name| find(WITHOUT_EFFECT, name)).collect();
    warn_without_effect("flags were set that have no effect here", &without_effect, warnings);
}

/// Adds one warning that lists all settings without effect, each with its reason.
fn warn_without_effect(message: &str, without_effect: &[&NoEffect], warnings: &mut Vec<Warning>) {
    if !without_effect.is_empty() {
        let warning = without_effect
            .iter()
            .fold(Warning::warn(message), |warning, (name, why)| warning.with(name, why));
        warnings.push(warning);
    }
}

fn member(config: &ServerConfig, warnings: &mut Vec<Warning>) {
    let member = &config.member;
    if member.name == "default" {
        let message = "the member is named \"default\"; give each member a name of its own";
        warnings.push(Warning::warn(message));
    }
    if member.listen_client_http_urls.is_empty() {
        let message = "gRPC and HTTP share the client listeners";
        warnings.push(Warning::warn(message));
    }
    if member.max_request_bytes > LARGE_REQUEST_BYTES {
        let warning = Warning::warn("--max-request-bytes is larger than recommended");
        let warning = warning.with("max-request-bytes", member.max_request_bytes);
        warnings.push(warning.with("recommended-bytes", LARGE_REQUEST_BYTES));
    }
    if member.quota_backend_bytes > LARGE_QUOTA_BYTES {
        let warning = Warning::warn("--quota-backend-bytes is larger than recommended");
        let warning = warning.with("quota-backend-bytes", member.quota_backend_bytes);
        warnings.push(warning.with("recommended-bytes", LARGE_QUOTA_BYTES));
    }
}

fn schemes(config: &ServerConfig, warnings: &mut Vec<Warning>) {
    let ServerConfig { member, security, .. } = config;
    let sides = [
        ("peer", &member.listen_peer_urls, &security.peer),
        ("client", &member.listen_client_urls, &security.client),
        ("client", &member.listen_client_http_urls, &security.client),
    ];
    for (side, urls, tls) in sides {
        for url in urls.iter().filter(|url| is_plain(url)) {
            plain(side, url, tls, warnings);
        }
    }
    for (flag, tls) in [("auto-tls", &security.client), ("peer-auto-tls", &security.peer)] {
        if tls.auto_tls && tls.has_certificate() {
            let message = "a certificate is given, so that none is generated";
            warnings.push(Warning::warn(message).with("flag", flag));
        }
    }
}

/// Warns about TLS settings that have no effect on a plaintext listener.
fn plain(side: &str, url: &Url, tls: &TlsSettings, warnings: &mut Vec<Warning>) {
    if tls.has_certificate() {
        let message = "the scheme is http, so that the certificate is not used on this listener";
        warnings.push(Warning::warn(message).with("side", side).with("url", url));
    }
    if tls.client_cert_auth {
        let message = "the scheme is http, so that no certificate is asked for on this listener";
        warnings.push(Warning::warn(message).with("side", side).with("url", url));
    }
}

fn is_plain(url: &Url) -> bool {
    matches!(url.scheme(), Scheme::Http | Scheme::Unix)
}

fn features(config: &ServerConfig, warnings: &mut Vec<Warning>) {
    let gates = &config.member.feature_gates;
    let changed = gates.changed();
    let without_effect: Vec<&NoEffect> =
        changed.into_iter().filter_map(|name| find(GATES_WITHOUT_EFFECT, name)).collect();
    warn_without_effect(
        "feature gates were set that have no effect here",
        &without_effect,
        warnings,
    );
    if gates.lease_checkpoint && !gates.lease_checkpoint_persist {
        let message = "feature gate LeaseCheckpoint without LeaseCheckpointPersist: remaining \
                       TTLs are persisted anyway";
        warnings.push(Warning::warn(message));
    }
    if !["basic", "extensive"].contains(&config.monitoring.metrics.as_str()) {
        let warning = Warning::warn("--metrics is neither basic nor extensive and acts as basic");
        warnings.push(warning.with("metrics", &config.monitoring.metrics));
    }
}
