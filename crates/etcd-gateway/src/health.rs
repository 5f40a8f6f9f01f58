//! `/health`: whether the member can serve.

mod reads;
pub(crate) mod probes;

use axum::extract::{RawQuery, State};
use axum::response::{IntoResponse, Response};
use etcd_proto::etcdserverpb::AlarmType;
use http::{StatusCode, header};
use serde::Serialize;

use crate::AppState;

/// The body of `/health`; etcd writes the boolean as text.
#[derive(Serialize)]
struct Health {
    health: &'static str,
    reason: String,
}

/// The query parameters of `/health`.
#[derive(Default)]
struct HealthQuery {
    /// Whether to check only the local member, without a leader or a quorum.
    serializable: bool,
    /// The alarms to ignore.
    excluded: Vec<String>,
}

impl HealthQuery {
    fn parse(query: Option<&str>) -> HealthQuery {
        let mut options = HealthQuery::default();
        for (name, value) in form_urlencoded::parse(query.unwrap_or_default().as_bytes()) {
            match &*name {
                "serializable" => options.serializable = value == "true",
                "exclude" => options.excluded.push(value.into_owned()),
                _ => {}
            }
        }
        options
    }
}

pub(crate) async fn health(State(state): State<AppState>, RawQuery(query): RawQuery) -> Response {
    let checked = check(&state, &HealthQuery::parse(query.as_deref())).await;
    state.probe_metrics().count_health(&checked);
    match checked {
        Ok(()) => {
            let body = encode(&Health { health: "true", reason: String::new() });
            (StatusCode::OK, [(header::CONTENT_TYPE, TEXT)], body).into_response()
        }
        Err(reason) => {
            let body = encode(&Health { health: "false", reason }) + "\n";
            let headers =
                [(header::CONTENT_TYPE, TEXT), (header::X_CONTENT_TYPE_OPTIONS, "nosniff")];
            (StatusCode::SERVICE_UNAVAILABLE, headers, body).into_response()
        }
    }
}

/// etcd sets no content type on a healthy response, so Go detects this one.
const TEXT: &str = "text/plain; charset=utf-8";

fn encode(health: &Health) -> String {
    serde_json::to_string(health).expect("two strings have a JSON form")
}

/// Runs etcd's checks in etcd's order. The error is etcd's reason text.
async fn check(state: &AppState, options: &HealthQuery) -> Result<(), String> {
    for alarm in state.views.cluster().alarms.iter() {
        let name = AlarmType::try_from(alarm.alarm).map_or("UNKNOWN", |kind| kind.as_str_name());
        if !options.excluded.iter().any(|excluded| excluded == name) {
            tracing::warn!(alarm = name, "serving /health false due to an alarm");
            return Err(format!("ALARM {name}"));
        }
    }
    let read = if options.serializable {
        state.read_serializable()
    } else if state.raft.status().leader.is_none() {
        tracing::warn!("serving /health false; no leader");
        return Err("RAFT NO LEADER".to_owned());
    } else {
        state.read_linearizable().await.and_then(|()| state.check_damage_unless_alone())
    };
    read.map_err(|error| {
        tracing::warn!(error, "serving /health false; Range fails");
        format!("RANGE ERROR:{error}")
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_query_is_read_as_etcd_reads_it() {
        let options =
            HealthQuery::parse(Some("serializable=true&exclude=NOSPACE&exclude=CORRUPT&x"));
        assert!(options.serializable);
        assert_eq!(options.excluded, ["NOSPACE", "CORRUPT"]);
        assert!(!HealthQuery::parse(Some("serializable=1")).serializable);
        assert!(!HealthQuery::parse(None).serializable);
    }
}
