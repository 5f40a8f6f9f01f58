//! Applies `--leader-priority` and `--read-replica`, and warns while an earlier release ignores the priority.

use std::time::Duration;

use etcd_apply::{Reply, Views};
use etcd_config::{Role, ServerConfig};
use etcd_raft::Raft;

const INTERVAL: Duration = Duration::from_secs(1);

/// Puts the flags into force. The future watches the releases of the members until it is dropped.
pub fn apply(role: Role, raft: Raft<Reply>, views: &Views) -> impl Future<Output = ()> + use<> {
    raft.set_leader_priority(role.leader_priority);
    if role.read_replica {
        views.serve_as_read_replica();
    }
    async move {
        if role.leader_priority == ServerConfig::default().role.leader_priority {
            return;
        }
        let mut logged = None;
        loop {
            tokio::time::sleep(INTERVAL).await;
            let earlier = raft.member_of_earlier_release();
            if let Some(id) = earlier.filter(|_| earlier != logged) {
                tracing::warn!(
                    remote_member_id = %id,
                    "a member runs an earlier release; --leader-priority has no effect while it leads"
                );
            }
            logged = earlier;
        }
    }
}
