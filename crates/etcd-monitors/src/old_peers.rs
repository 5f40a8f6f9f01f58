//! Keeps members of release 0.1.7 out once the limits are replicated. They would skip those commands, and then accept
//! puts that the others refuse.

use std::time::Duration;

use etcd_apply::{Reply, Views};
use etcd_raft::RaftInternals;

const INTERVAL: Duration = Duration::from_secs(1);

/// Ends once the limits are replicated.
pub async fn refuse_when_needed(raft: RaftInternals<Reply>, views: Views) {
    while !views.tenants().is_replicated() {
        tokio::time::sleep(INTERVAL).await;
    }
    raft.require("the limits of `etcdctl tenant apply`");
}
