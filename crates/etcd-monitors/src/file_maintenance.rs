//! The earlier place of [`etcd_housekeeping::file_maintenance`].

use etcd_apply::Views;
use etcd_membership::MemberId;
use etcd_transport::Dialer;
use tokio_util::task::TaskTracker;

/// Runs until it is dropped.
#[deprecated(note = "moved to `etcd_housekeeping::file_maintenance`")]
pub async fn run(own: MemberId, views: Views, dialer: Dialer, tasks: TaskTracker) {
    etcd_housekeeping::file_maintenance::run(own, views, dialer, tasks).await;
}
