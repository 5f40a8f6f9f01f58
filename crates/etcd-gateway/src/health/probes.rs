//! `/livez` and `/readyz`: whether to restart the member, and whether to send it requests.

use axum::extract::{Path, RawQuery, State};
use axum::response::Response;
use etcd_proto::etcdserverpb::AlarmType;
use http::StatusCode;

use crate::AppState;
use crate::http_methods::{not_found, text};

/// A single health check.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Check {
    DataCorruption,
    SerializableRead,
    LinearizableRead,
    NonLearner,
}

/// The checks of one endpoint.
struct Probe {
    name: &'static str,
    checks: &'static [Check],
}

/// A member that fails these checks needs a restart.
const LIVE: Probe = Probe { name: "livez", checks: &[Check::SerializableRead] };
/// A member that fails these checks cannot serve at the moment.
const READY: Probe = Probe {
    name: "readyz",
    checks: &[
        Check::DataCorruption,
        Check::SerializableRead,
        Check::LinearizableRead,
        Check::NonLearner,
    ],
};

impl Check {
    fn name(self) -> &'static str {
        match self {
            Check::DataCorruption => "data_corruption",
            Check::SerializableRead => "serializable_read",
            Check::LinearizableRead => "linearizable_read",
            Check::NonLearner => "non_learner",
        }
    }

    /// Runs the check. The error is etcd's message.
    async fn run(self, state: &AppState, is_only_check: bool) -> Result<(), String> {
        match self {
            Check::DataCorruption => {
                let cluster = state.views.cluster();
                let corrupt = AlarmType::Corrupt as i32;
                match cluster.alarms.iter().any(|alarm| alarm.alarm == corrupt) {
                    true => Err("alarm activated: CORRUPT".to_owned()),
                    false if is_only_check => state.check_damage(),
                    false => state.check_damage_unless_alone(),
                }
            }
            Check::SerializableRead => state.read_serializable(),
            Check::LinearizableRead => state.read_linearizable().await,
            Check::NonLearner => {
                match state.raft.status().is_learner && !state.views.is_read_replica() {
                    true => Err("not supported for learner".to_owned()),
                    false => Ok(()),
                }
            }
        }
    }
}

/// The query parameters of `/livez` and `/readyz`.
#[derive(Debug, Default, PartialEq, Eq)]
struct ProbeQuery {
    /// Whether to list the result of each check even if all pass.
    verbose: bool,
    /// The names of the checks to skip.
    excluded: Vec<String>,
}

impl ProbeQuery {
    fn parse(query: Option<&str>) -> ProbeQuery {
        let mut options = ProbeQuery::default();
        for (name, value) in form_urlencoded::parse(query.unwrap_or_default().as_bytes()) {
            match &*name {
                "verbose" => options.verbose = true,
                "exclude" => options.excluded.push(value.into_owned()),
                _ => {}
            }
        }
        options
    }
}

/// Runs all liveness checks.
pub(crate) async fn livez(State(state): State<AppState>, RawQuery(query): RawQuery) -> Response {
    run_all(&LIVE, &state, query).await
}

/// Runs the liveness check that the path names.
pub(crate) async fn livez_check(
    State(state): State<AppState>,
    Path(name): Path<String>,
    RawQuery(query): RawQuery,
) -> Response {
    run_one(&LIVE, &name, &state, query).await
}

/// Runs all readiness checks.
pub(crate) async fn readyz(State(state): State<AppState>, RawQuery(query): RawQuery) -> Response {
    run_all(&READY, &state, query).await
}

/// Runs the readiness check that the path names.
pub(crate) async fn readyz_check(
    State(state): State<AppState>,
    Path(name): Path<String>,
    RawQuery(query): RawQuery,
) -> Response {
    run_one(&READY, &name, &state, query).await
}

async fn run_all(probe: &Probe, state: &AppState, query: Option<String>) -> Response {
    let options = ProbeQuery::parse(query.as_deref());
    let is_known = |name: &&String| probe.checks.iter().any(|check| check.name() == *name);
    for name in options.excluded.iter().filter(|name| !is_known(name)) {
        let path = format!("/{}", probe.name);
        tracing::warn!(path, check = %name, "cannot exclude a health check that does not exist");
    }
    let mut checks = probe.checks.to_vec();
    checks.retain(|check| !options.excluded.iter().any(|name| name == check.name()));
    run_checks(probe, &checks, state, options.verbose).await
}

async fn run_one(probe: &Probe, name: &str, state: &AppState, query: Option<String>) -> Response {
    match probe.checks.iter().find(|check| check.name() == name) {
        Some(check) => {
            run_checks(probe, &[*check], state, ProbeQuery::parse(query.as_deref()).verbose).await
        }
        None => not_found().await,
    }
}

async fn run_checks(probe: &Probe, checks: &[Check], state: &AppState, verbose: bool) -> Response {
    let mut lines = String::new();
    let mut is_healthy = true;
    for check in checks {
        let name = check.name();
        let result = check.run(state, checks.len() == 1).await;
        state.probe_metrics().count_check(probe.name, name, &result);
        match result {
            Ok(()) => lines.push_str(&format!("[+]{name} ok\n")),
            Err(reason) => {
                is_healthy = false;
                lines.push_str(&format!("[-]{name} failed: {reason}\n"));
            }
        }
    }
    match (is_healthy, verbose) {
        (false, _) => {
            let path = format!("/{}", probe.name);
            tracing::warn!(path, reason = lines, status_code = 503, "Health check error");
            text(StatusCode::SERVICE_UNAVAILABLE, lines + "\n")
        }
        (true, false) => text(StatusCode::OK, "ok\n"),
        (true, true) => text(StatusCode::OK, lines + "ok\n"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_query_is_read_as_etcd_reads_it() {
        let options = |verbose, excluded: &[&str]| {
            let excluded = excluded.iter().map(|name| (*name).to_owned()).collect();
            ProbeQuery { verbose, excluded }
        };
        assert_eq!(ProbeQuery::parse(None), options(false, &[]));
        assert_eq!(ProbeQuery::parse(Some("verbose")), options(true, &[]));
        let query = Some("exclude=a&verbose=false&exclude=b&other=c");
        assert_eq!(ProbeQuery::parse(query), options(true, &["a", "b"]));
    }
}
