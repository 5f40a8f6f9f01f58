//! The debug routes: `/debug/vars` and, if enabled, `/debug/pprof/` and the trace pages.

mod cpu_profile;
pub(crate) mod heap_profile;
pub(crate) mod profile_routes;
mod html;
mod requests;
mod events;
mod memory;

use axum::extract::{RawQuery, Request, State};
use axum::middleware::{self, Next};
use axum::response::{IntoResponse, Response};
use axum::routing::any;
use axum::{Json, Router};
use etcd_apply::Views;
use etcd_config::without_passwords;
use http::{StatusCode, header};
use rustix::process::{Resource, getrlimit};
use serde_json::json;

use crate::access::NAMES_HIDDEN;
use crate::http_methods::{get, text};
use crate::redirects;
use crate::{Access, AppState, Profiling};

/// Go's profiles that this server does not support, each with the reason.
const UNSUPPORTED_PROFILES: &[(&str, &str)] = &[
    ("allocs", "freed allocations are not recorded; the heap profile shows live ones"),
    ("block", "there are no goroutines whose waiting is sampled"),
    ("goroutine", "there are no goroutines"),
    ("mutex", "there are no goroutines whose waiting is sampled"),
    ("symbol", "profiles come with their symbols"),
    ("threadcreate", "threads are made once, at the start"),
    ("trace", "there is no tracer of Go's kind; see --enable-distributed-tracing"),
];

/// The routes for `/debug/vars`, `/debug/memory` and, if profiling is on, `/debug/pprof/`.
pub(crate) fn routes(profiling: Profiling, access: Access) -> Router<AppState> {
    let memory = move |state, request| memory::page(access.clone(), state, request);
    let router = Router::new().route("/debug/vars", get(vars)).route("/debug/memory", get(memory));
    if profiling == Profiling::Off {
        return router;
    }
    let router = router
        .route("/debug/pprof", any(redirects::add_trailing_slash))
        .route("/debug/pprof/", any(index))
        .route("/debug/pprof/cmdline", any(command_line))
        .route("/debug/pprof/heap", any(heap))
        .route("/debug/pprof/profile", any(profile));
    UNSUPPORTED_PROFILES.iter().fold(router, |router, (name, reason)| {
        let refuse = async move || text(StatusCode::NOT_IMPLEMENTED, format!("{name}: {reason}\n"));
        router.route(&format!("/debug/pprof/{name}"), any(refuse))
    })
}

/// The routes of the pages that show recent requests and events, if they are recorded.
pub(crate) fn trace_routes(state: &AppState, access: Access) -> Router<AppState> {
    let Some(recent) = state.recent.clone() else { return Router::new() };
    Router::new()
        .route("/debug/requests", any(requests::requests))
        .route("/debug/events", any(events::events))
        .route_layer(middleware::from_fn_with_state((access, state.views.clone()), protect_names))
        .with_state(recent)
}

/// Middleware that refuses callers who may not see the keys and addresses on a page.
async fn protect_names(
    State((access, views)): State<(Access, Views)>,
    request: Request,
    next: Next,
) -> Response {
    if access.may_see_names(&views, &request).await {
        next.run(request).await
    } else {
        text(StatusCode::FORBIDDEN, NAMES_HIDDEN)
    }
}

/// Serves those of etcd's expvar variables that apply to this server.
async fn vars(State(state): State<AppState>) -> Response {
    let status = state.raft.status();
    let id = |id: Option<etcd_membership::MemberId>| id.map_or(0, |id| id.0);
    let vars = json!({
        "cmdline": arguments(),
        "file_descriptor_limit": getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX),
        "raft.status": {
            "id": status.member.to_string(),
            "term": status.term,
            "lead": format!("{:x}", id(status.leader)),
            "applied": state.views.applied().index,
        },
    });
    let kind = [(header::CONTENT_TYPE, "application/json; charset=utf-8")];
    (kind, Json(vars)).into_response()
}

async fn index() -> Response {
    text(
        StatusCode::OK,
        "Profiles of this process:\n\
         profile?seconds=30  where it spends its CPU time, in pprof's format\n\
         heap                who allocated the memory that is in use, in pprof's format\n\
         cmdline             its command line\n",
    )
}

/// Serves the command line arguments, separated by NUL bytes. Unlike etcd, it redacts passwords and prefixes.
async fn command_line() -> Response {
    text(StatusCode::OK, arguments().join("\0"))
}

async fn profile(RawQuery(query): RawQuery) -> Response {
    let query = query.unwrap_or_default();
    let seconds = query.split('&').find_map(|pair| pair.strip_prefix("seconds="));
    let seconds = seconds.and_then(|text| text.parse().ok()).filter(|seconds| *seconds > 0);
    match cpu_profile::collect(seconds).await {
        Ok(bytes) => download("profile", bytes),
        Err(reason) => {
            let body = format!("Could not enable CPU profiling: {reason}\n");
            text(StatusCode::INTERNAL_SERVER_ERROR, body)
        }
    }
}

async fn heap() -> Response {
    match heap_profile::collect().await {
        Ok(bytes) => download("heap", bytes),
        Err(reason) => text(StatusCode::NOT_IMPLEMENTED, format!("heap: {reason}\n")),
    }
}

fn download(name: &str, bytes: Vec<u8>) -> Response {
    let headers = [
        (header::CONTENT_TYPE, "application/octet-stream".to_owned()),
        (header::CONTENT_DISPOSITION, format!("attachment; filename=\"{name}\"")),
        (header::X_CONTENT_TYPE_OPTIONS, "nosniff".to_owned()),
    ];
    (headers, bytes).into_response()
}

fn arguments() -> Vec<String> {
    without_passwords(std::env::args_os())
}
