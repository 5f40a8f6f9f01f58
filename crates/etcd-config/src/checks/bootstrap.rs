//! Checks of the bootstrap and discovery settings.

use etcd_input::quote;

use crate::diagnostic::Diagnostic;
use crate::settings::Settings;

const SOURCES: &[&str] = &["initial-cluster", "discovery-srv", "discovery-endpoints"];

/// The fallback to the v2 proxy is no longer supported.
pub(super) fn fallback(settings: &Settings, diagnostics: &mut Vec<Diagnostic>) {
    let name = "discovery-fallback";
    if settings.text(name) == "proxy" {
        let message =
            format!("v2 proxy is deprecated, and --{name} can't be configured as \"proxy\"");
        diagnostics.push(settings.diagnostic(name, message, "leave it out"));
    }
}

/// Validates a value from a YAML file. Flags and variables are already validated by their parser.
pub(super) fn cluster_state(settings: &Settings, diagnostics: &mut Vec<Diagnostic>) {
    let name = "initial-cluster-state";
    let state = settings.text(name);
    if !["new", "existing"].contains(&state.as_str()) {
        let message = format!("unexpected clusterState {}", quote(state));
        diagnostics.push(settings.diagnostic(name, message, "write new or existing"));
    }
}

/// At most one source of the initial cluster may be set.
pub(super) fn single_source(settings: &Settings, diagnostics: &mut Vec<Diagnostic>) {
    let mut set: Vec<&str> = Vec::new();
    for name in SOURCES {
        let is_set = match *name {
            "discovery-endpoints" => !settings.texts(name).is_empty(),
            _ => !settings.text(name).is_empty(),
        };
        if is_set {
            set.push(name);
        }
    }
    if let [_, second, ..] = set[..] {
        let message = "multiple discovery or bootstrap flags are set. Choose one of \
                       \"initial-cluster\", \"discovery-endpoints\" or \"discovery-srv\"";
        let advice = format!("here {} are set", set.join(" and "));
        diagnostics.push(settings.diagnostic(second, message, advice));
    }
}

/// The discovery token and the endpoints require each other, and no endpoint may be empty.
pub(super) fn discovery(settings: &Settings, diagnostics: &mut Vec<Diagnostic>) {
    let endpoints = settings.texts("discovery-endpoints");
    let has_token = !settings.text("discovery-token").is_empty();
    if has_token == endpoints.is_empty() {
        let (given, missing) = match has_token {
            true => ("discovery-token", "discovery-endpoints"),
            false => ("discovery-endpoints", "discovery-token"),
        };
        let message = "both --discovery-token and --discovery-endpoints must be set";
        diagnostics.push(settings.diagnostic(given, message, format!("give --{missing} too")));
    }
    if endpoints.iter().any(String::is_empty) {
        let name = "discovery-endpoints";
        let message = format!("--{name} must not contain empty endpoints");
        diagnostics.push(settings.diagnostic(name, message, "remove the extra comma"));
    }
}
