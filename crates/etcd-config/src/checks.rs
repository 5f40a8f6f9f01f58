//! Validates the settings, in the same order as etcd.

mod addresses;
mod bootstrap;
mod logging;
mod tuning;
mod tls;

use crate::diagnostic::Diagnostic;
use crate::sections::auth;
use crate::sections::clustering::auto_compaction;
use crate::settings::Settings;

/// A check appends a diagnostic for each problem that it finds.
type Check = fn(&Settings, &mut Vec<Diagnostic>);

const CHECKS: &[Check] = &[
    bootstrap::fallback,
    bootstrap::cluster_state,
    logging::logger,
    logging::outputs,
    logging::format_and_level,
    addresses::bindable,
    addresses::reachable,
    bootstrap::single_source,
    bootstrap::discovery,
    tuning::elections,
    addresses::advertised,
    tuning::compaction_mode,
    tuning::tracing,
    tuning::leases,
    tuning::hash_check,
    tls::versions,
    // etcd runs the remaining checks later, during startup.
    tls::cipher_suites,
    tls::pairs,
    tls::allowed_names,
    tls::certificates,
    addresses::distinct,
    tls::validity,
    retention,
    token,
    memory_limit,
];

/// Runs all checks on the parsed settings.
pub(crate) fn run(settings: &Settings) -> Vec<Diagnostic> {
    let mut diagnostics = Vec::new();
    for check in CHECKS {
        check(settings, &mut diagnostics);
    }
    diagnostics
}

fn retention(settings: &Settings, diagnostics: &mut Vec<Diagnostic>) {
    let name = "auto-compaction-retention";
    if let Err(message) = auto_compaction(tuning::mode(settings), &settings.text(name)) {
        let advice = "write a whole number or a duration such as 90m";
        diagnostics.push(settings.diagnostic(name, message, advice));
    }
}

fn token(settings: &Settings, diagnostics: &mut Vec<Diagnostic>) {
    let name = "auth-token";
    if let Err(message) = auth::token(&settings.text(name)) {
        let advice = "write simple, or jwt,sign-method=RS256,pub-key=FILE,priv-key=FILE,ttl=5m";
        diagnostics.push(settings.diagnostic(name, message, advice));
    }
}

fn memory_limit(settings: &Settings, diagnostics: &mut Vec<Diagnostic>) {
    let name = "memory-limit";
    if (1..128_u64 << 20).contains(&settings.get(name)) {
        let advice = "write 128MiB or more, or 0 for what the container or the machine allows";
        diagnostics.push(settings.diagnostic(name, "the memory limit is too low", advice));
    }
}
