//! Checks of timeouts, intervals, rates and the settings of background tasks.

use std::time::Duration;

use etcd_input::quote;

use crate::diagnostic::Diagnostic;
use crate::duration;
use crate::feature_gates::FeatureGates;
use crate::sections::clustering::AutoCompactionMode;
use crate::settings::Settings;

/// How many heartbeats an election timeout must span.
const HEARTBEATS_PER_ELECTION: u64 = 5;
/// The longest election timeout, in milliseconds.
const MAX_ELECTION_MILLIS: u64 = 50_000;
/// The sampling rate is in parts per million.
const MAX_SAMPLING_RATE: i64 = 1_000_000;

/// The election timeout must span several heartbeat intervals, and must not exceed its maximum.
pub(super) fn elections(settings: &Settings, diagnostics: &mut Vec<Diagnostic>) {
    let heartbeat: u64 = settings.get("heartbeat-interval");
    let election: u64 = settings.get("election-timeout");
    for (name, millis) in [("heartbeat-interval", heartbeat), ("election-timeout", election)] {
        if millis == 0 {
            let message = format!("--{name} must be >0 (set to 0ms)");
            diagnostics.push(settings.diagnostic(name, message, "write a number of milliseconds"));
        }
    }
    let name = if settings.is_given("election-timeout") || !settings.is_given("heartbeat-interval")
    {
        "election-timeout"
    } else {
        "heartbeat-interval"
    };
    let minimum = heartbeat.saturating_mul(HEARTBEATS_PER_ELECTION);
    if heartbeat > 0 && election > 0 && election < minimum {
        let message = format!(
            "--election-timeout[{election}ms] should be at least as 5 times as \
             --heartbeat-interval[{heartbeat}ms]"
        );
        let advice = format!("raise --election-timeout to {minimum} or lower the interval");
        diagnostics.push(settings.diagnostic(name, message, advice));
    }
    if election > MAX_ELECTION_MILLIS {
        let message = format!(
            "--election-timeout[{election}ms] is too long, and should be set less than \
             {MAX_ELECTION_MILLIS}ms"
        );
        diagnostics.push(settings.diagnostic("election-timeout", message, "lower it"));
    }
}

/// The auto-compaction mode must be `periodic` or `revision`.
pub(super) fn compaction_mode(settings: &Settings, diagnostics: &mut Vec<Diagnostic>) {
    let name = "auto-compaction-mode";
    let message = match settings.text(name).as_str() {
        "periodic" | "revision" => return,
        "" => format!("undefined {name}"),
        mode => format!("unknown {name} {}", quote(mode)),
    };
    diagnostics.push(settings.diagnostic(name, message, "write periodic or revision"));
}

/// If tracing is enabled, the sampling rate must be between zero and one million.
pub(super) fn tracing(settings: &Settings, diagnostics: &mut Vec<Diagnostic>) {
    let name = "distributed-tracing-sampling-rate";
    let rate: i64 = settings.get(name);
    if !settings.is_on("enable-distributed-tracing") || (0..=MAX_SAMPLING_RATE).contains(&rate) {
        return;
    }
    let bound = if rate < 0 { "positive" } else { "less than 1000000" };
    let message = format!(
        "distributed tracing configurition is not valid: (tracing sampling rate must be {bound})"
    );
    diagnostics.push(settings.diagnostic(name, message, "write how many of a million are traced"));
}

/// Persisting lease checkpoints requires that they are enabled.
pub(super) fn leases(settings: &Settings, diagnostics: &mut Vec<Diagnostic>) {
    let name = "feature-gates";
    let gates: FeatureGates = settings.get(name);
    if gates.lease_checkpoint_persist && !gates.lease_checkpoint {
        let message = "enabling feature gate LeaseCheckpointPersist requires enabling feature \
                       gate LeaseCheckpoint";
        diagnostics.push(settings.diagnostic(name, message, "add LeaseCheckpoint=true"));
    }
}

/// The interval of the compaction hash check must be positive.
pub(super) fn hash_check(settings: &Settings, diagnostics: &mut Vec<Diagnostic>) {
    let name = "compact-hash-check-time";
    let nanos: i64 = settings.get(name);
    if nanos <= 0 {
        let sign = if nanos < 0 { "-" } else { "" };
        let set_to = duration::format(Duration::from_nanos(nanos.unsigned_abs()));
        let message = format!("--{name} must be >0 (set to {sign}{set_to})");
        diagnostics.push(settings.diagnostic(name, message, "write a duration such as 1m"));
    }
}

/// The auto-compaction mode; periodic if the setting is invalid.
pub(super) fn mode(settings: &Settings) -> AutoCompactionMode {
    match settings.text("auto-compaction-mode").as_str() {
        "revision" => AutoCompactionMode::Revision,
        _ => AutoCompactionMode::Periodic,
    }
}
