//! Finds the watchers that start [beyond a recovery](etcd_grpc::future_watchers). No member can do that for the proxy,
//! which names a start revision only once the member has reached it.

use etcd_grpc::future_watchers::{cancellation, is_beyond_recovery};
use etcd_proto::etcdserverpb::{ResponseHeader, WatchCreateRequest, WatchResponse};
use tokio::time::sleep;

use crate::grpc::watch::member_call::RETRY_INTERVAL;
use crate::grpc::watch::shared_call::CallHandle;

/// Without a quorum the watcher is created after so many attempts, since its member may only lag.
const QUORUM_ATTEMPTS: usize = 5;

/// The response that cancels a client's new watcher, if it needs one. `header` may be that of a member that lags.
/// `at_member` is the request with the keys that the member knows.
pub(crate) async fn check(
    call: &CallHandle,
    at_member: &WatchCreateRequest,
    watch: &WatchCreateRequest,
    header: ResponseHeader,
) -> Option<WatchResponse> {
    if !is_beyond_recovery(watch.start_revision, header) {
        return None;
    }
    for _ in 0..QUORUM_ATTEMPTS {
        if call.wait_for_writes().await.is_ok() {
            let header = call.check(at_member).await.ok()?.header?;
            let is_beyond = is_beyond_recovery(watch.start_revision, header);
            return is_beyond.then(|| cancellation(watch.watch_id, header));
        }
        sleep(RETRY_INTERVAL).await;
    }
    None
}
