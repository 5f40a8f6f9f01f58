//! What exists only for programs that were written against an earlier release.

#![allow(deprecated, reason = "these items call each other")]

pub(crate) mod service_options;
pub(crate) mod api;

use etcd_proto::etcdserverpb::InternalRaftRequest;
use prometheus::Registry;

use crate::{Api, Error, Feature, Limits, Metrics, Retention};

/// The earlier name of [`ResponseBody`](crate::ResponseBody).
#[deprecated(note = "renamed to `ResponseBody`")]
pub use crate::ResponseBody as Sent;

/// The earlier name of [`ResponseFuture`](crate::ResponseFuture).
#[deprecated(note = "renamed to `ResponseFuture`")]
pub use crate::ResponseFuture as Answer;

/// The earlier name of [`AlarmLock`](crate::AlarmLock).
#[deprecated(note = "renamed to `AlarmLock`")]
pub use crate::AlarmLock as Alarming;

/// The earlier name of [`check_request`](crate::check_request).
///
/// # Errors
/// The error that the service would return for the request.
#[deprecated(note = "renamed to `check_request`")]
pub fn check_shape(command: &InternalRaftRequest, limits: &Limits) -> Result<(), Error> {
    crate::check_request(command, limits)
}

/// The earlier name of [`auto_compact`](crate::auto_compact).
#[deprecated(note = "renamed to `auto_compact`")]
pub async fn compact_by_itself(api: Api, retention: Retention) {
    crate::auto_compact(api, retention).await;
}

impl Metrics {
    /// The earlier name of [`Metrics::register`].
    #[deprecated(note = "renamed to `register`")]
    pub fn show(registry: &Registry, api: &Api, features: Vec<Feature>) {
        Metrics::register(registry, api, features);
    }
}
