//! The profiles of a process that runs no member.

use axum::Router;
use axum::extract::Query;
use axum::routing::any;
use http::StatusCode;
use serde::Deserialize;

use crate::debug::cpu_profile;
use crate::debug::heap_profile;

#[derive(Deserialize)]
struct ProfileQuery {
    seconds: Option<u64>,
}

/// The routes of the CPU profile and the heap profile, in pprof's format.
pub fn profile_routes() -> Router {
    let cpu = async |Query(query): Query<ProfileQuery>| {
        let profile = cpu_profile::collect(query.seconds.filter(|seconds| *seconds > 0)).await;
        profile.map_err(|reason| (StatusCode::INTERNAL_SERVER_ERROR, format!("{reason}\n")))
    };
    let heap = async || {
        let profile = heap_profile::collect().await;
        profile.map_err(|reason| (StatusCode::NOT_IMPLEMENTED, format!("{reason}\n")))
    };
    Router::new()
        .route("/debug/pprof/", any("Profiles of this process:\nprofile?seconds=30\nheap\n"))
        .route("/debug/pprof/heap", any(heap))
        .route("/debug/pprof/profile", any(cpu))
}
