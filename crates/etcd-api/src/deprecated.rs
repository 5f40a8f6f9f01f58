//! Earlier names of public items.

use etcd_proto::etcdserverpb::InternalRaftRequest;

use crate::{AlarmLock, Api, Error, Limits, ResponseBody, ResponseFuture, Retention};

/// The earlier name of [`ResponseBody`].
#[deprecated(note = "renamed to `ResponseBody`")]
pub type Sent = ResponseBody;

/// The earlier name of [`ResponseFuture`].
#[deprecated(note = "renamed to `ResponseFuture`")]
pub type Answer = ResponseFuture;

/// The earlier name of [`AlarmLock`].
#[deprecated(note = "renamed to `AlarmLock`")]
pub type Alarming = AlarmLock;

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
